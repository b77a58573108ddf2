/** Counters, locks, elections and leases, their commands, the CSV of `braid scan` and the recipes, on one cluster of real processes. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { promisify } from 'node:util';
import { parse } from 'csv-parse/sync';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { COMMON_MODES, DATA_MODES } from '../../src/cli/output/mode.ts';
import { REAL_CONNECTOR } from '../../src/cli/session.ts';
import { all, type Braid, json, type Lock, utf8 } from '../../src/index.ts';
import { runWith } from '../unit/cli/harness.ts';
import { Program, TestCluster, waitFor } from './cluster.ts';

let cluster: TestCluster;
let db: Braid<string, string>;
let other: Braid<string, string>;

const open = async () => (await cluster.client({ timeoutMs: 30_000 })).withCodec({ key: utf8, value: utf8 });

beforeAll(async () => {
  cluster = await TestCluster.start({ stores: 3 });
  await cluster.waitReplicated(3);
  [db, other] = await Promise.all([open(), open()]);
  await db.transaction((tx) => tx.put('ready', 'yes'), { details: true });
}, 120_000);

afterAll(() => cluster[Symbol.asyncDispose]());

const cli = (words: string[], stdin = '') =>
  runWith(REAL_CONNECTOR, [...words, '--pd', cluster.pdAddress, '--timeout', '60s'], { stdin });

const untilClaims = (name: string, count: number) =>
  waitFor(`${count} claims`, async () => {
    return ((await db.withCodec({ value: json<{ claims: unknown[] }>() }).get(name))?.claims.length ?? 0) === count;
  });

describe('increment and touch', () => {
  test('concurrent increments each get a number of their own', async () => {
    const counts = await Promise.all(Array.from({ length: 200 }, (_, i) => (i % 2 ? db : other).increment('n')));
    expect(counts.toSorted((a, b) => a - b)).toEqual(Array.from({ length: 200 }, (_, i) => i + 1));
    const { value, revision } = await db.increment('n', -(2 ** 40), { details: true });
    expect(value).toBe(200 - 2 ** 40);
    expect(await db.get('n', { details: true })).toMatchObject({ value: String(value), revision });
  });

  test.each(['', 'ten', '1.5', ' 1', '1\n', '9007199254740993', '9007199254740991'])(
    '%j stays unchanged',
    async (value) => {
      await db.put('odd', value);
      await expect(db.increment('odd')).rejects.toMatchObject({ code: 'InvalidArgument', outcome: 'not-applied' });
      expect(await db.get('odd')).toBe(value);
    },
  );

  test('only a touch moves an expiry, and an expired counter starts again', async () => {
    await db.increment('window', 5, { ttlMs: 600_000 });
    await db.increment('window', 1, { ttlMs: 9_000_000 });
    expect(await db.ttl('window')).toBeLessThanOrEqual(601_000);
    expect([await db.touch('window', Infinity), await db.ttl('window'), await db.get('window')]).toEqual([
      true,
      Infinity,
      '6',
    ]);
    await db.touch('window', 1);
    await waitFor('a new counter', async () => (await db.increment('window')) === 1);
    expect([await db.touch('absent', 1_000), await db.has('absent')]).toEqual([false, false]);
  });

  test.each([
    () => db.increment('n', 0.5),
    () => db.increment('n', { ttlMs: 5 } as never),
    () => db.touch('n', undefined as never),
    () => db.touch('n', 0),
    () => db.lock('l', { ttlMs: 10 }),
    () => db.lock('l', { ttl: 5_000 } as never),
    () => db.lock('ready'),
    () => db.transaction(() => 1, { ifHolding: undefined as never }),
    () => db.election('e').campaign('x'.repeat(5_000)),
  ])('invalid call %# is refused', async (call) => {
    await expect(call()).rejects.toMatchObject({ code: 'InvalidArgument' });
  });

  test('the commands work in every output mode', async () => {
    for (const mode of DATA_MODES) {
      expect(await cli(['incr', `cli-${mode}`, '-37', '-o', mode])).toMatchObject({
        code: 0,
        stdout: expect.stringContaining('-37'),
      });
      expect((await cli(['count', `cli-${mode}`, `cli-${mode}!`, '-o', mode])).stdout).toMatch(/(^|keys\W+)1\b/);
    }
    for (const mode of COMMON_MODES) {
      expect((await cli(['touch', `cli-${mode}`, '--ttl', '1h', '-o', mode])).code).toBe(0);
      expect(await db.ttl(`cli-${mode}`)).toBeLessThan(3_700_000);
    }
    const failures = [
      ['touch', 'absent', '--persist'],
      ['touch', 'n'],
      ['incr', 'n', '1e3'],
      ['incr', 'ready'],
    ];
    expect(await Promise.all(failures.map(async (words) => (await cli(words)).code))).toEqual([5, 1, 1, 1]);
  });
});

describe('a lock', () => {
  test('is granted in the order of arrival, with increasing tokens, and leaves no key', async () => {
    const first = await db.lock('fair');
    const order: [number, bigint][] = [[-1, first.token]];
    const waiters = [];
    for (const [i, client] of [other, db, db, other].entries()) {
      waiters.push(
        client.lock('fair').then((lock) => {
          order.push([i, lock.token]);
          return lock.release();
        }),
      );
      await untilClaims('fair', i + 2);
    }
    expect([await db.tryLock('fair'), await other.tryLock('fair')]).toEqual([undefined, undefined]);
    await Promise.all([first.release(), ...waiters]);
    expect(order.map(([i]) => i)).toEqual([-1, 0, 1, 2, 3]);
    expect(order.every(([, token], i) => i === 0 || token > order[i - 1]![1])).toBe(true);
    expect([first.signal.aborted, await db.has('fair')]).toEqual([true, false]);
  });

  test('a waiter that times out, is aborted or is closed leaves the queue', async () => {
    await using _ = await db.lock('busy');
    const third = await open();
    const stop = new AbortController();
    const ends = Promise.allSettled([other.lock('busy', { signal: stop.signal }), third.lock('busy')]);
    await untilClaims('busy', 3);
    await expect(other.lock('busy', { timeoutMs: 100 })).rejects.toMatchObject({ code: 'DeadlineExceeded' });
    stop.abort();
    await third.close();
    expect(await ends).toMatchObject([{ reason: { code: 'Aborted' } }, { reason: { code: 'ClientClosed' } }]);
    await untilClaims('busy', 1);
  });

  test('contenders beyond the limit are refused, and closing the client releases the lock', async () => {
    const third = await open();
    const lock = await third.lock('crowded');
    const waiters = Promise.allSettled(Array.from({ length: 1_023 }, () => third.lock('crowded')));
    await expect(third.lock('crowded')).rejects.toMatchObject({ code: 'QueueFull' });
    await Promise.all([third.close(), waiters]);
    expect([lock.signal.aborted, await db.has('crowded')]).toEqual([true, false]);
  });

  test.each(['serializable', 'snapshot'] as const)(
    'a replaced holder cannot commit with %s isolation',
    async (isolation) => {
      const write = (ifHolding: Lock, value: string) =>
        db.transaction((tx) => tx.put('guarded', value), { ifHolding, isolation });
      const old = await db.lock('fenced', { ttlMs: 600_000 });
      await write(old, 'first');
      await other.delete('fenced');
      await using next = await other.lock('fenced');
      await write(next, 'second');
      await expect(write(old, 'late')).rejects.toMatchObject({ code: 'LeaseLost', outcome: 'not-applied' });
      expect([old.signal.aborted, await db.get('guarded')]).toEqual([true, 'second']);
    },
  );

  test('resigning ends a term, and withdraws a campaign', async () => {
    const [a, b] = [db.election('boss'), other.election('boss')];
    expect(await b.leader()).toBeUndefined();
    const term = await a.campaign('ä');
    const withdrawn = b.campaign('b').catch((error: unknown) => error);
    await untilClaims('boss', 2);
    await b.resign();
    expect([await withdrawn, await b.leader()]).toMatchObject([{ code: 'Aborted' }, { value: 'ä' }]);
    await untilClaims('boss', 1);
    await a.resign();
    expect([term.signal.aborted, await b.leader()]).toEqual([true, undefined]);
  });
});

test('a lease renews its keys together, and leaves alone a key that another call has taken over', async () => {
  const view = db.sub('leased/');
  const entries = () => view.scan(all(), { details: true }).toArray();
  const lease = await view.lease();
  await Promise.all(['a', 'b', 'deleted', 'taken'].map((key) => lease.put(key, 'v')));
  await Promise.all([view.delete('deleted'), view.put('taken', 'v')]);
  const [before] = await entries();
  await waitFor('a renewal', async () => (await entries())[0]!.expireAtMs! > before!.expireAtMs!);
  const [a, ...others] = await entries();
  expect(others.map(({ key, expireAtMs }) => [key, expireAtMs])).toEqual([
    ['b', a?.expireAtMs],
    ['taken', undefined],
  ]);
  await expect(lease.put('large', 'x'.repeat(600_000))).rejects.toMatchObject({ code: 'InvalidArgument' });
  await lease.revoke();
  expect(await entries()).toMatchObject([{ key: 'taken' }]);
  await expect(lease.put('late', 'v')).rejects.toMatchObject({ code: 'LeaseLost' });
});

describe('braid lock', () => {
  const locked = (name: string, script: string, ...flags: string[]) =>
    new Program(['lock', name, '--pd', cluster.pdAddress, '--timeout', '60s', ...flags, '--', 'sh', '-c', script]);

  test('waits, passes the token, and returns the exit code of the command', async () => {
    const lock = await db.lock('job');
    expect(await locked('job', 'echo ran', '--no-wait').ended).toMatchObject({ code: 5, stdout: '' });
    const waiter = locked('job', 'echo $BRAID_LOCK_TOKEN; exit 42');
    await untilClaims('job', 2);
    await lock.release();
    const { code, stdout } = await waiter.ended;
    expect([code, BigInt(stdout) > lock.token, await db.has('job')]).toEqual([42, true, false]);
  });

  test('forwards a signal and then releases the lock', async () => {
    const program = locked('signaled', 'echo started; sleep 100');
    await program.line(/started/);
    expect([(await program.kill('SIGTERM')).code, await db.has('signaled')]).toEqual([143, false]);
  });

  test('a signal reaches the command once, whether it is sent to all processes or to braid lock alone', async () => {
    const script = `
      let count = 0;
      process.on('SIGTERM', () => console.log('term', ++count));
      process.on('SIGUSR2', () => console.log('total', count) ?? process.exit());
      setTimeout(() => {}, 100000);
      console.log('pids', process.ppid, process.pid);`;
    const program = locked('unit', `exec "${process.execPath}" -e "${script}"`);
    const [, supervisor, command] = await program.line(/pids (\d+) (\d+)/);
    [supervisor, program.child.pid, command].forEach((pid) => process.kill(Number(pid), 'SIGTERM'));
    await program.line(/term 1/);
    // Forwarded signals keep their order, so a second SIGTERM would arrive before this one.
    expect((await program.kill('SIGUSR2')).stdout).toMatch(/term 1\ntotal 1\n$/);
  });

  /** The script prints a pid. The next holder reports whether that process still runs. */
  test.each([
    ['SIGTERM', `sh -c 'trap "" TERM; echo $$; exec sleep 2' & sleep 100`],
    ['SIGHUP', `sh -c 'echo $$; exec sleep 2' &`],
    ['SIGTSTP', 'echo $$; exec sleep 100'],
    ['SIGSTOP', 'echo $$; exec sleep 100'],
    ['SIGKILL', 'trap "" TERM; sleep 100 & echo $!; wait'],
  ] as const)(
    'after %s, the lock outlasts every process of the command',
    { concurrent: true },
    async (signal, script) => {
      const program = locked(signal, script, '--ttl', '6s');
      const [pid] = await program.line(/\d+/);
      program.child.kill(signal);
      const next = await locked(signal, `ps -o stat= -p ${pid} 2>&1 | grep -v Z; echo checked`).ended;
      expect([next.stdout, (await program.kill('SIGCONT')).code]).toEqual([
        'checked\n',
        { SIGTERM: 143, SIGHUP: 0, SIGTSTP: 2, SIGSTOP: 2, SIGKILL: undefined }[signal],
      ]);
    },
  );

  test('kills the command and its children when the lock is lost', async () => {
    const program = locked('lost', 'trap "" TERM; (sleep 100; echo survived) & echo started; wait');
    await program.line(/started/);
    await Promise.all([db.delete('lost'), once(program.child, 'close')]);
    expect(await program.ended).toMatchObject({
      code: 2,
      stdout: 'started\n',
      stderr: expect.stringContaining('LeaseLost'),
    });
  });
});

test('the CSV of a scan has no formula, and import reads it back unchanged', async () => {
  const raw = await cluster.client();
  const texts = [
    '=1+1',
    '+x',
    '-x',
    '@x',
    ' =x',
    '\t=x',
    '＝x',
    'a;=x',
    "'a",
    '007',
    '-5',
    'TRUE',
    'a,"b"\r\nc',
    '\\x41',
    'é ',
    '\uFEFFa',
    'key',
  ];
  const values = [
    ...texts.map((text) => Buffer.from(text)),
    Buffer.from(Array.from({ length: 256 }, (_, i) => 255 - i)),
  ];
  await Promise.all(values.map((value) => raw.sub('=csv/').put(value, value)));
  await raw.put('=csv/empty', '', { ttlMs: 3_600_001 });
  const { stdout } = await cli(['scan', '--prefix', '=csv/', '-o', 'csv']);
  const cells = [...parse(stdout, { bom: true }).flat(), ...stdout.split(/[;\n]/)];
  expect(cells.filter((cell) => /^[\s"]*([=+\-@＝0]|TRUE)/.test(cell))).toEqual(['-5']);
  expect(await cli(['import', '-', '--format', 'rows', '--key-prefix', 'copy/'], stdout)).toMatchObject({ code: 0 });
  const read = async (name: string) =>
    (await raw.sub(name).scan(all(), { details: true }).toArray()).map(({ key, value, expireAtMs }) => [
      key,
      value,
      expireAtMs,
    ]);
  expect(await read('copy/=csv/')).toEqual(await read('=csv/'));
  expect(await read('=csv/')).toHaveLength(values.length + 1);
});

test.each([
  ['lock', 'ann wrote invoice 1\nbob wrote invoice 2\neve wrote invoice 3\n'],
  ['election', 'node-1 leads\nnode-1 stops its work\nnode-2 leads\n'],
  ['registry', 'web/1 is up at host-1:8080\nweb/1 is down\n'],
  ['rate-limit', '3 of 5 requests were allowed\n'],
  ['secondary-index', 'London: Ada\nManchester: Alan\n'],
  ['work-queue', 'ONE TWO THREE\n'],
  ['cache', 'light\ndark\n'],
])('the recipe examples/%s.js works', async (name, stdout) => {
  const options = { env: { ...process.env, BRAID_PD: cluster.pdAddress }, timeout: 60_000 };
  expect(await promisify(execFile)(process.execPath, [`examples/${name}.js`], options)).toEqual({ stdout, stderr: '' });
});
