import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { write } from 'node:fs';
import { expect, test, vi } from 'vitest';
import { ProcessFamily } from '../../../src/cli/lock/process-family.ts';
import { HOLD_MS, REPORT_MS, SignalRelay } from '../../../src/cli/lock/signal-relay.ts';

vi.mock('node:fs', async (original) => ({ ...(await original<object>()), write: vi.fn() }));

/** A step is a signal to `braid lock`, a signal to the supervisor, or a pause. */
type Step = `${'lock' | 'supervisor'} ${NodeJS.Signals}` | number;

test.each<[string, Step[], string[]]>([
  ['to braid lock alone', ['lock SIGINT', 'lock SIGTERM', 'lock SIGINT'], ['SIGINT', 'SIGTERM', 'SIGINT']],
  ['to all, braid lock first', ['lock SIGTERM', HOLD_MS - 1, 'supervisor SIGTERM'], []],
  ['to all, the supervisor first', ['supervisor SIGTERM', REPORT_MS - 1, 'lock SIGTERM'], []],
  ['to all, and then to braid lock', ['supervisor SIGTERM', 'lock SIGTERM', 'lock SIGTERM'], ['SIGTERM']],
  ['to the supervisor, and later to braid lock', ['supervisor SIGTERM', REPORT_MS + 10, 'lock SIGTERM'], ['SIGTERM']],
  ['of different kinds', ['supervisor SIGHUP', 'lock SIGTERM'], ['SIGTERM']],
  ['that include SIGKILL', ['lock SIGINT', 'lock SIGKILL'], ['SIGKILL', 'SIGINT']],
])('signals %s', (_, steps, expected) => {
  vi.useFakeTimers();
  const delivered: string[] = [];
  const relay = new SignalRelay((signal) => delivered.push(signal));
  for (const step of [...steps, REPORT_MS]) {
    if (typeof step === 'number') {
      vi.advanceTimersByTime(step);
    } else {
      const [receiver, signal] = step.split(' ') as [string, NodeJS.Signals];
      relay[receiver === 'lock' ? 'forward' : 'noteReceived'](signal);
    }
  }
  vi.useRealTimers();
  expect(delivered).toEqual(expected);
});

test('a process that may not be signaled is reported at the first attempt, and once for the repeated SIGKILL', async () => {
  const child = spawn('sleep', ['100'], { detached: true, stdio: 'ignore' });
  await once(child, 'spawn');
  const kill = vi.spyOn(process, 'kill').mockImplementation(() => {
    throw Object.assign(new Error('kill EPERM'), { code: 'EPERM' });
  });
  try {
    const family = new ProcessFamily(child.pid as number, 2);
    (['SIGTERM', 'SIGKILL', 'SIGKILL'] as const).forEach((signal) => family.signal(signal));
    expect(vi.mocked(write).mock.calls.map(([, text]) => text)).toEqual([
      expect.stringContaining(`not permitted to send SIGTERM to process ${child.pid} `),
      expect.stringContaining(`not permitted to send SIGKILL to process ${child.pid} `),
    ]);
  } finally {
    kill.mockRestore();
    child.kill('SIGKILL');
  }
});
