/** The SDK's commit protocol, its retries and its timestamps, on virtual time. */
import { describe, expect, test } from 'vitest';
import { connectCore, connectWith } from '../../../src/client/connect.ts';
import { KeySetTurns, type Turn } from '../../../src/client/core/key-set-turns.ts';
import { sleep } from '../../../src/env/clock.ts';
import { all, json, type Transaction, utf8 } from '../../../src/index.ts';
import { FakeCluster, type Interference } from './fake-cluster.ts';

type Tx = Transaction<string, number>;

/** The keys `a` and `b` are in one region, and `x` is in another. */
async function open() {
  const cluster = new FakeCluster({ splits: ['m'] });
  const { clock, txn } = cluster;
  const connect = async () =>
    (await clock.drive(connectWith(cluster.env, { pd: 'pd:1' }))).withCodec({ key: utf8, value: json<number>() });
  const db = await connect();
  await clock.drive(db.getMany(['a', 'x']));
  /** Returns the error of a call, or its result. The work in the background has ended by then. */
  const end = async (promise: Promise<unknown>): Promise<unknown> => {
    const result = await clock.drive(promise.catch((error: unknown) => error));
    await clock.advance(100);
    return result;
  };
  /** Treats the first requests of a kind in the given ways. */
  const treat = (kind: string, ...ways: (Interference | (() => Interference))[]): void => {
    cluster.interfere = (command) => {
      const way = command.kind === `txn-${kind}` ? ways.shift() : undefined;
      return typeof way === 'function' ? way() : (way ?? 'serve');
    };
  };
  return { cluster, clock, txn, db, connect, end, treat };
}

const increment =
  (...keys: string[]) =>
  async (tx: Tx): Promise<void> => {
    (await tx.getMany(keys)).forEach((value, i) => tx.put(keys[i] as string, (value ?? 0) + 1));
  };

/** The last attempt locks its primary too, so that it can send heartbeats. */
const TWO_PHASES = { attemptsMax: 1 };

describe('the steps of a commit', () => {
  test.each<[string, (tx: Tx) => unknown, string]>([
    ['nothing', () => {}, ''],
    ['only reads', (tx) => tx.getMany(['a', 'x']), 'timestamp get get'],
    ['one region', increment('a', 'b'), 'timestamp get one-phase'],
    ['two regions', increment('a', 'b', 'x'), 'timestamp get get prewrite one-phase commit'],
    [
      'a read in another region',
      async (tx) => tx.put('a', (await tx.get('x')) ?? 0),
      'timestamp get prewrite timestamp validate commit',
    ],
    [
      'a scan',
      async (tx) => tx.put('a', (await tx.scan(all()).toArray()).length),
      'timestamp scan scan prewrite timestamp validate validate commit',
    ],
  ])('%s', async (_, body, steps) => {
    const { db, txn, end } = await open();
    expect(await end(db.transaction(body))).not.toBeInstanceOf(Error);
    expect([txn.log.join(' '), txn.locks.size]).toEqual([steps, 0]);
  });

  test('a one-phase commit whose region has split takes two phases', async () => {
    const { cluster, db, txn, end } = await open();
    const result = await end(
      db.transaction(
        async (tx) => {
          await increment('a', 'b')(tx);
          cluster.split('b');
        },
        { details: true },
      ),
    );
    expect(result).toMatchObject({ attempts: 1 });
    expect(txn.log.join(' ')).toBe('timestamp get prewrite prewrite timestamp commit commit');
  });

  test('the answer does not wait for the other regions, but close does', async () => {
    const { cluster, clock, db, txn, treat } = await open();
    const busy = { regionError: { serverIsBusy: { reason: '', backoffMs: 500, estimatedWaitMs: 0, appliedIndex: 0 } } };
    treat('commit', busy);
    await clock.drive(db.transaction(increment('a', 'x')));
    expect([...txn.locks.keys()]).toEqual(['a']);
    await clock.drive(db.close());
    expect([txn.locks.size, cluster.get('a'), clock.pendingTimers]).toEqual([0, '1', 0]);
  });

  test('close lets a running transaction finish, and refuses a new one', async () => {
    const { cluster, db, end } = await open();
    const running = db.transaction(increment('a', 'x'));
    const closing = db.close();
    expect(await end(db.transaction(increment('b')))).toMatchObject({ code: 'ClientClosed' });
    await end(Promise.all([running, closing]));
    expect(cluster.keys()).toEqual(['a', 'x']);
  });

  test('a slow commit sends heartbeats', async () => {
    const { db, txn, end, treat } = await open();
    const busy = { regionError: { serverIsBusy: { reason: '', backoffMs: 900, estimatedWaitMs: 0, appliedIndex: 0 } } };
    treat('prewrite', 'serve', busy, busy, busy);
    await end(db.transaction(increment('a', 'x'), TWO_PHASES));
    expect(txn.log.filter((step) => step === 'heartbeat')).toHaveLength(2);
  });

  test.each([['a'], ['x']])('a value that expires before the commit is read again when %s is written', async (key) => {
    const { cluster, clock, db, txn, end, treat } = await open();
    cluster.put('b', '7', { expireAtMs: Math.floor(clock.wallMs()) + 300 });
    treat('prewrite', {
      regionError: { serverIsBusy: { reason: '', backoffMs: 500, estimatedWaitMs: 0, appliedIndex: 0 } },
    });
    await end(db.transaction(async (tx) => tx.put(key, (await tx.get('b')) ?? 0)));
    expect([cluster.get(key), txn.locks.size]).toEqual(['0', 0]);
  });
});

describe('lost answers', () => {
  test.each<[string, Interference, string[]]>([
    ['prewrite', 'serve-and-break', ['a']],
    ['prewrite', 'break', ['a']],
    ['prewrite', 'serve-and-break', ['a', 'x']],
    ['commit', 'serve-and-break', ['a', 'x']],
    ['commit', { regionError: { undeterminedResult: { message: '' } } }, ['a', 'x']],
  ])('a %s is repeated after %j, and %j is written once', async (kind, way, keys) => {
    const { cluster, db, end, treat } = await open();
    treat(kind, way);
    expect(
      await end(db.transaction(increment(...keys), { details: true, ...(kind === 'commit' && TWO_PHASES) })),
    ).toMatchObject({ attempts: 1 });
    expect(keys.map((key) => cluster.get(key))).toEqual(keys.map(() => '1'));
  });

  test.each<[Interference, number]>([
    ['serve-and-break', 1],
    ['break', 2],
  ])('a one-phase commit that cannot be repeated after %s and a split asks its primary', async (way, attempts) => {
    const { cluster, db, txn, end, treat } = await open();
    treat('prewrite', way, () => {
      cluster.split('b');
      return 'serve';
    });
    expect(await end(db.transaction(increment('a', 'b'), { details: true }))).toMatchObject({ attempts });
    expect(txn.log).toContain('check-status');
    expect([cluster.get('a'), cluster.get('b')]).toEqual(['1', '1']);
  });

  test('after a failed repetition, the first copy can no longer commit', async () => {
    const { cluster, db, txn, end, treat } = await open();
    treat('prewrite', 'break');
    let copy: Parameters<typeof txn.execute>[0] | undefined;
    txn.before = (request) => {
      if (request.type !== 'prewrite' || copy !== undefined) {
        return undefined;
      }
      copy = request;
      return { type: 'failed', errors: [{ type: 'too-early', sinceTs: 1n }] };
    };
    await end(db.transaction((tx) => tx.put(copy === undefined ? 'a' : 'b', 1)));
    expect(txn.execute(copy as NonNullable<typeof copy>, all())).toMatchObject({
      errors: [{ reason: 'self-rolled-back' }],
    });
    expect(cluster.keys()).toEqual(['b']);
  });

  test.each<[string, Interference, string[], string, string[]]>([
    ['prewrite', 'serve-silently', ['a'], 'unknown', ['a']],
    ['prewrite', 'serve-silently', ['a', 'x'], 'not-applied', []],
    ['commit', 'serve-silently', ['a', 'x'], 'unknown', ['a', 'x']],
    ['commit', 'ignore', ['a', 'x'], 'unknown', []],
  ])(
    'the deadline during a %s (%s) of %j has the outcome %s, and leaves no lock',
    async (kind, way, keys, outcome, written) => {
      const { cluster, db, txn, end, treat } = await open();
      treat(kind, way);
      expect(
        await end(db.transaction(increment(...keys), { timeoutMs: 500, ...(kind === 'commit' && TWO_PHASES) })),
      ).toMatchObject({
        code: 'DeadlineExceeded',
        outcome,
        retryable: outcome !== 'unknown',
      });
      expect([cluster.keys(), txn.locks.size]).toEqual([written, 0]);
    },
  );
});

describe('retries', () => {
  test('a restart does not count, happens even if the function catches it, and switches on the whole range', async () => {
    const { cluster, db, txn, end } = await open();
    txn.before = ({ type }) =>
      type === 'scan' && !txn.log.includes('versioning')
        ? { type: 'failed', errors: [{ type: 'too-early', sinceTs: 1n }] }
        : undefined;
    const body = async (tx: Tx) =>
      tx.put(
        'a',
        (
          await tx
            .scan(all())
            .toArray()
            .catch(() => ['caught'])
        ).length,
      );
    expect(await end(db.transaction(body, { attemptsMax: 1, details: true }))).toMatchObject({ attempts: 1 });
    expect([txn.log.slice(0, 5).join(' '), cluster.get('a')]).toEqual([
      'timestamp scan versioning versioning timestamp',
      '0',
    ]);
  });

  test('endless conflicts end at attemptsMax or at the deadline, and name the key', async () => {
    const { db, connect, end } = await open();
    const rival = await connect();
    const body = async (tx: Tx) => {
      await increment('a', 'x')(tx);
      await rival.transaction(increment('x'));
    };
    const details = { key: 'x' };
    expect(await end(db.transaction(body, { attemptsMax: 3 }))).toMatchObject({
      code: 'Conflict',
      details: { ...details, attempts: 3 },
    });
    expect(await end(db.transaction(body, { timeoutMs: 700 }))).toMatchObject({
      code: 'DeadlineExceeded',
      outcome: 'not-applied',
    });
    expect(await end(db.get('a'))).toBeUndefined();
  });

  test('transactions of one client on hot keys take turns, and need about two attempts each', async () => {
    const { cluster, db, end } = await open();
    const pairs = Array.from(
      { length: 60 },
      (_, i) =>
        [
          ['a', 'x'],
          ['b', 'x'],
          ['a', 'b'],
        ][i % 3] as string[],
    );
    const results = (await end(
      Promise.all(pairs.map((keys) => db.transaction(increment(...keys), { details: true, timeoutMs: 60_000 }))),
    )) as { attempts: number }[];
    expect(['a', 'b', 'x'].map((key) => cluster.get(key))).toEqual(['40', '40', '40']);
    expect(Math.max(...results.map(({ attempts }) => attempts))).toBeLessThanOrEqual(3);
  });

  test('a waiter for two keys is passed only a few times, and a turn that is never left ends', async () => {
    const { clock } = new FakeCluster();
    const turns = new KeySetTurns(clock);
    const take = (...keys: string[]) => turns.take(keys, 60_000, undefined);
    await take('a');
    let both: Turn | undefined;
    const waiting = take('a', 'b').then((turn) => (both = turn).leave());
    let passes = 0;
    for (; passes < 100; passes++) {
      (await clock.drive(take('b'))).leave();
      if (both !== undefined) {
        break;
      }
    }
    await waiting;
    expect([passes, turns.isEmpty]).toEqual([8, true]);
  });
});

describe('refusals', () => {
  test('an older store yields an error that says to upgrade', async () => {
    const { cluster, db, end } = await open();
    cluster.hasTransactions = false;
    for (const call of [db.transaction(increment('a')), db.snapshot()].map((one) =>
      one.catch((error: unknown) => error),
    )) {
      expect(await end(call)).toMatchObject({
        code: 'Unsupported',
        outcome: 'not-applied',
        hint: expect.stringContaining('upgrade') as string,
      });
    }
  });

  test('a transaction that is older than the history fails with TooOld', async () => {
    const { db, txn, end } = await open();
    txn.before = () => ({ type: 'failed', errors: [{ type: 'abort', code: 'too-old', message: '' }] });
    expect(await end(db.transaction((tx) => tx.put('a', 1)))).toMatchObject({ code: 'TooOld', outcome: 'not-applied' });
  });

  test.each([
    [true, { code: 'TooOld', outcome: 'not-applied' }],
    [false, { value: 2 }],
  ])('a long attempt finds its region switched off, and the safe point has passed it: %s', async (isPassed, result) => {
    const { clock, db, txn, end } = await open();
    let runs = 0;
    txn.before = ({ type }) =>
      type === 'prewrite' && runs === 1 ? { type: 'failed', errors: [{ type: 'too-early', sinceTs: 1n }] } : undefined;
    const body = async (tx: Tx): Promise<number> => {
      await increment('a')(tx);
      await sleep(clock, 6000, 'test');
      txn.safePoint = isPassed ? txn.timestamp(1) : 0n;
      return ++runs;
    };
    expect(await end(db.transaction(body, { timeoutMs: 60_000, details: true }))).toMatchObject(result);
  });

  test.each(['DeadlineExceeded', 'Aborted', 'ClientClosed'])('a function that hangs ends with %s', async (code) => {
    const { cluster, clock, db, end } = await open();
    const abort = new AbortController();
    const hang = async (tx: Tx): Promise<void> => {
      await increment('a')(tx);
      clock.setTimer(10, () => (code === 'Aborted' ? abort.abort() : code === 'ClientClosed' && db.destroy()), 'test');
      await new Promise(() => {});
    };
    expect(await end(db.transaction(hang, { signal: abort.signal }))).toMatchObject({ code, outcome: 'not-applied' });
    await clock.drive(db.close());
    expect([cluster.keys(), clock.pendingTimers]).toEqual([[], 0]);
  });

  test('a read that reaches the deadline reports what it waited for', async () => {
    const { db, end, treat } = await open();
    treat('get', 'ignore');
    expect(String(await end(db.transaction(increment('a'), { timeoutMs: 500 })))).toContain('transactional get');
  });

  test('a condition on a delete is refused', async () => {
    const { db, end } = await open();
    const body = (tx: Tx) => (tx.delete as (key: string, options: object) => void)('a', { ifRevision: 5n });
    expect(await end(db.transaction(body))).toMatchObject({ code: 'InvalidArgument' });
  });

  test.each([{ isolation: 'none' }, { attemptsMax: 0 }, { retries: 3 }])(
    'the options %j are refused',
    async (options) => {
      const { db, end } = await open();
      expect(await end(db.transaction(() => {}, options as object))).toMatchObject({ code: 'InvalidArgument' });
    },
  );
});

test('a snapshot holds a safe point below its timestamp, renews it, and drops it when the client closes', async () => {
  const { clock, db, txn } = await open();
  const snapshot = await clock.drive(db.snapshot());
  expect(txn.log.join(' ')).toBe('timestamp hold versioning versioning timestamp');
  expect([...txn.holds.values()].map((ts) => ts < snapshot.ts)).toEqual([true]);
  await clock.advance(40_000);
  expect(txn.log.filter((step) => step === 'hold')).toHaveLength(3);
  await clock.drive(db.close());
  expect([txn.holds.size, clock.pendingTimers]).toEqual([0, 0]);
});

describe('timestamps', () => {
  async function openCore() {
    const cluster = new FakeCluster();
    const core = await cluster.clock.drive(connectCore(cluster.env, { pd: 'pd:1' }));
    const take = (count = 1, timeoutMs = 5000) =>
      core.timestamps.take({ dueMs: cluster.clock.monoMs() + timeoutMs, signal: undefined }, count);
    return { cluster, take };
  }

  test('one request serves all who wait, and nobody who asks after it was sent', async () => {
    const { cluster, take } = await openCore();
    const [a, b, c] = await cluster.clock.drive(Promise.all([take(3), take(), take(2)]));
    expect([b, c, cluster.txn.log.length]).toEqual([a + 3n, a + 4n, 1]);
    const first = take();
    const late = new Promise<bigint>((resolve) => cluster.clock.defer(() => resolve(take()), 'test'));
    await cluster.clock.drive(Promise.all([first, late]));
    expect(cluster.txn.log).toHaveLength(3);
  });

  test('each caller waits for PD until its own deadline', async () => {
    const { cluster, take } = await openCore();
    await cluster.clock.drive(take());
    cluster.net.setReach('pd:1', 'down');
    const patient = take(1, 60_000);
    await expect(cluster.clock.drive(take(1, 7000))).rejects.toMatchObject({ code: 'Unavailable' });
    cluster.net.setReach('pd:1', 'up');
    expect(await cluster.clock.drive(patient)).toBeTypeOf('bigint');
  });
});

test('an increment whose answer is lost is not sent again', async () => {
  const { cluster, db, end } = await open();
  let sent = 0;
  cluster.interfere = () => (++sent === 1 ? 'break' : 'serve');
  expect(await end(db.increment('a'))).toMatchObject({ code: 'UndeterminedResult', outcome: 'unknown' });
  expect(sent).toBe(1);
});
