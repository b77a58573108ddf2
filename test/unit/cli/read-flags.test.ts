import { expect, test } from 'vitest';
import type { ConnectorOptions } from '../../../src/cli/session.ts';
import type { Braid } from '../../../src/client/kv/kv.ts';
import { FakeCluster } from '../client/fake-cluster.ts';
import { runAlone, runOn, runWith } from './harness.ts';

const COMMANDS = [['get', 'a'], ['ttl', 'a'], ['scan'], ['count']];

test.each(COMMANDS)('%s passes the flags on to the SDK', async (...command) => {
  const seen: unknown[] = [];
  const db = { with: (options: object) => (seen.push(options), db), close: () => Promise.resolve() };
  const data = ({ zone }: ConnectorOptions) => (seen.push({ zone }), Promise.resolve(db as unknown as Braid));
  const flags = ['--read', 'nearest', '--max-stale', '5s', '--zone', 'b'];
  await runWith({ data, admin: () => Promise.reject(new Error('not needed')) }, [...command, ...flags]);
  expect([seen[0], seen.at(-1)]).toEqual([{ zone: 'b' }, { read: 'nearest', maxStaleMs: 5_000 }]);
});

test('stores that do not know nearest reads give the answer of the leader', async () => {
  const cluster = new FakeCluster({});
  cluster.put('a', '1');
  const { code, stdout } = await runOn(cluster, ['get', 'a', '--read', 'nearest', '--max-stale', 'infinity']);
  expect([code, stdout]).toEqual([0, '1']);
});

test.each([
  [['--read', 'nearest'], '--read nearest needs --max-stale'],
  [['--max-stale', '5s'], '--max-stale needs --read nearest'],
  [['--read', 'nearest', '--max-stale', '5'], 'Write a duration with its unit'],
  [['--read', 'nearest', '--max-stale', '-1s'], 'Write a duration with its unit'],
  [['--read', 'neares'], 'Did you mean nearest?'],
])('%j is refused', async (flags, message) => {
  const { code, stderr } = await runAlone(['get', 'a', ...flags]);
  expect(code).not.toBe(0);
  expect(stderr).toContain(message);
});
