/** Every write of the SDK takes effect once and returns its true result, although its answer is lost. The profile `lost-writes` adds random faults. */
import { expect, test } from 'vitest';
import { connectWith } from '../../src/client/connect.ts';
import { BATCH_METHOD } from '../../src/client/core/wire.ts';
import { decodeBatchRequest } from '../../src/codec/batch-commands.ts';
import { range } from '../../src/index.ts';
import { numbered } from '../support/stubs.ts';
import { type Numbers, numbersOf } from '../support/txn-progress.ts';
import { CalmCluster } from './calm-cluster.ts';
import type { Machine } from './full-cluster.ts';
import { type Intercepted, interceptSends } from './intercepted-net.ts';

interface Setup {
  readonly calm: CalmCluster;
  /** A client with the default deadline, and one that suffers no faults. */
  readonly db: Numbers;
  readonly other: Numbers;
  readonly leader: () => Promise<Machine>;
  /** Resolves with the next message of `db` that is neither a read nor a query for an outcome, and does not send it. */
  readonly holdNextWrite: () => Promise<Intercepted>;
  /** Breaks the connection of `db` in place of the next answer from the machine. */
  readonly loseNextAnswer: (machine: Machine, then?: () => void) => void;
}

const isWrite = (message: Uint8Array) =>
  decodeBatchRequest(message).requests.some(({ cmd }) => /Put|Delete|Swap|Adjust|Write$/.test(cmd!.$case));

const scenario = (script: (setup: Setup) => Promise<void>, config = {}) =>
  CalmCluster.run(
    ['b'],
    async (calm) => {
      const { core } = await calm.cluster.connect('client-2');
      let hold: ((sent: Intercepted) => void) | undefined;
      const net = interceptSends(core.env.net, BATCH_METHOD, (sent) => {
        const take = hold !== undefined && isWrite(sent.message) ? hold : undefined;
        hold = take === undefined ? hold : undefined;
        take?.(sent);
        return take !== undefined;
      });
      const db = numbersOf(await connectWith({ ...core.env, net }, { pd: core.options.pd }));
      await db.get('k');
      const { lostReplies } = calm.cluster.network;
      await script({
        calm,
        db,
        other: numbersOf(calm.db),
        leader: async () => calm.machineOf((await calm.region('k')).leader),
        holdNextWrite: () => new Promise((resolve) => (hold = resolve)),
        loseNextAnswer: ({ host }, then) => {
          const lose = (from: string, to: string): boolean => {
            const isLost = from === host!.name && to === 'client-2' && lostReplies.delete(lose);
            if (isLost) {
              then?.();
            }
            return isLost;
          };
          lostReplies.add(lose);
        },
      });
      expect(lostReplies.size).toBe(0);
    },
    { redirectsSdk: false, ...config },
  );

/** Each call starts from `k` = 1, and says what it must return, given the revisions before and after it. */
const CALLS: Record<string, (db: Numbers, before: bigint) => Promise<(after: bigint | undefined) => void>> = {
  put: async (db) => {
    const result = await db.put('k', 2, { details: true });
    return (revision) => expect(result).toEqual({ written: true, revision });
  },
  increment: async (db) => {
    const result = await db.increment('k', 1, { details: true });
    return (revision) => expect(result).toEqual({ value: 2, revision });
  },
  'a swap by value': async (db) => {
    const result = await db.compareAndSwap('k', { expected: 1, value: 2 });
    return () => expect(result).toEqual({ swapped: true, previous: 1 });
  },
  'a swap by revision': async (db, ifRevision) => {
    const result = await db.compareAndSwap('k', { ifRevision, value: 2 });
    return (revision) => expect(result).toEqual({ swapped: true, previous: 1, revision });
  },
  'a batch': async (db) => {
    const results = await db.writeMany(['k', 'l'].map((key) => ({ type: 'put', key, value: 2 }) as const));
    return () => expect(results).toEqual([{ type: 'written' }, { type: 'written' }]);
  },
};

test.each([false, true])('every kind of write returns its result after a lost answer (versioned: %s)', (isVersioned) =>
  scenario(async ({ db, other, leader, loseNextAnswer }) => {
    const snapshot = isVersioned ? await other.snapshot() : undefined;
    await snapshot?.get('k');
    for (const call of Object.values(CALLS)) {
      const { revision } = await other.put('k', 1, { details: true });
      loseNextAnswer(await leader());
      const check = await call(db, revision!);
      const entry = await other.get('k', { details: true });
      expect(entry?.value).toBe(2);
      check(entry?.revision);
    }
    loseNextAnswer(await leader());
    expect(await db.put('new', 1, { ifAbsent: true })).toEqual({ written: true });
    loseNextAnswer(await leader());
    expect(await db.compareAndSwap('k', { expected: 7, value: 8 })).toEqual({ swapped: false, previous: 2 });
    await snapshot?.close();
  }),
);

test('a delete and a range deletion whose answers are lost do not remove later values', () =>
  scenario(async ({ calm, db, other, leader, loseNextAnswer }) => {
    calm.cluster.network.line('client-2', (await leader()).host!.name).shape = { delayMs: 100, bytesPerSecond: 1e9 };
    for (const remove of [() => db.delete('k'), () => db.deleteRange(range('j', 'l'))]) {
      await other.put('k', 1);
      loseNextAnswer(await leader(), () => void other.put('k', 2));
      await remove();
      expect(await other.get('k')).toBe(2);
    }
  }));

test.each<[string, (calm: CalmCluster, leader: Machine) => unknown]>([
  ['freezes', (_, { clock }) => clock.stall(20_000)],
  ['is cut off from the other stores', (calm, leader) => calm.cutOff(leader)],
  ['is killed, and starts again immediately', ({ cluster }, { id }) => cluster.crashStore(id, 'keep-all')],
])('no increment fails or is repeated while the leader %s', (_, strike) =>
  scenario(async ({ calm, db, other, leader }) => {
    const machine = await leader();
    const calls = numbered(200, async (i) => {
      await calm.sleep(i < 100 ? i / 4 : i * 25 - 2_400);
      return db.increment('k', 1);
    });
    await calm.sleep(12);
    strike(calm, machine);
    expect((await Promise.all(calls)).sort((a, b) => a - b)).toEqual(numbered(200, (i) => i + 1));
    expect(await other.get('k', { timeoutMs: 10_000 })).toBe(200);
  }),
);

test('a write on a connection that the network has dropped silently succeeds', () =>
  scenario(async ({ calm, db, other, leader }) => {
    await calm.sleep(20_000);
    calm.cluster.network.silence('client-2', (await leader()).host!.name);
    expect(await db.increment('k', 1)).toBe(1);
    expect(await other.get('k')).toBe(1);
  }));

test.each<[string, (setup: Setup, first: Machine) => Promise<unknown>, boolean]>([
  ['in the same term', () => Promise.resolve(), false],
  ['when its store leads again', (setup, first) => transferTo(setup, first), true],
])('a request that arrives after it was repeated is refused %s', (_, beforeArrival, isTransferred) =>
  scenario(async (setup) => {
    const { calm, db, other, leader, holdNextWrite } = setup;
    const first = await leader();
    const holding = holdNextWrite();
    const call = db.increment('k', 1);
    const held = await holding;
    if (isTransferred) {
      await transferTo(setup, [...calm.cluster.machines.values()].find((machine) => machine !== first)!);
      await db.get('k');
    }
    held.breakStream();
    expect(await call).toBe(1);
    await beforeArrival(setup, first);
    held.deliver();
    await calm.sleep(1_000);
    expect(await other.get('k')).toBe(1);
  }),
);

async function transferTo({ calm, leader }: Setup, machine: Machine): Promise<void> {
  await calm.carryOut(calm.admin.transferLeader((await calm.region('k')).id, machine.storeId));
  await calm.until(async () => (await leader()) === machine);
}

test('the outcome is found after a split and after a merge', () =>
  scenario(async ({ calm, db, other, holdNextWrite }) => {
    const changes = [
      async () => calm.admin.splitRegion((await calm.region('k')).id, [Buffer.from('m')]),
      async () => calm.admin.mergeRegions({ source: (await calm.region('k')).id, target: (await calm.region('a')).id }),
    ];
    for (const [i, change] of changes.entries()) {
      await db.get('k');
      const holding = holdNextWrite();
      const call = db.increment('k', 1, { timeoutMs: 30_000 });
      const held = await holding;
      held.deliver();
      await calm.until(async () => (await other.get('k')) === i + 1);
      await calm.carryOut(change());
      held.breakStream();
      expect([await call, await other.get('k')]).toEqual([i + 1, i + 1]);
    }
  }));

test('a follower tells the outcome if the new leader got the write in a snapshot', () =>
  scenario(
    async (setup) => {
      const { calm, db, other, leader, holdNextWrite } = setup;
      const first = await leader();
      const lagging = [...calm.cluster.machines.values()].find((machine) => machine !== first)!;
      const reconnect = calm.cutOff(lagging);
      const holding = holdNextWrite();
      const call = db.increment('k', 1, { timeoutMs: 60_000 });
      const held = await holding;
      held.deliver();
      for (let i = 0; i < 100; i++) {
        await other.put('l', i);
        await calm.sleep(50);
      }
      reconnect();
      await calm.until(async () => (await calm.region('k')).pendingPeers.length === 0);
      await transferTo(setup, lagging);
      expect(lagging.store!.recentWrites.completeForMs(Buffer.from('k'))).toBeLessThan(5_000);
      held.breakStream();
      expect([await call, await other.get('k')]).toEqual([1, 1]);
    },
    { logGcCountLimit: 20, mergeMaxLogGap: 5 },
  ));

test('the outcome stays unknown if every replica has restarted, and the write is not repeated', () =>
  scenario(async ({ calm, db, other, holdNextWrite }) => {
    const holding = holdNextWrite();
    const call = db.increment('k', 1, { timeoutMs: 30_000 });
    (await holding).deliver();
    await calm.sleep(500);
    calm.cluster.machines.forEach(({ id }) => calm.cluster.crashStore(id, 'keep-all'));
    await expect(call).rejects.toMatchObject({
      code: 'UndeterminedResult',
      outcome: 'unknown',
      message: expect.stringContaining('no reachable replica remembers'),
    });
    expect(await other.get('k')).toBe(1);
  }));

test('a lost write ends with an unknown outcome at its deadline, when it is aborted, and when its client closes', () =>
  scenario(async ({ calm, db, holdNextWrite }) => {
    const aborter = new AbortController();
    const holding = holdNextWrite();
    const calls = [{ timeoutMs: 500 }, { signal: aborter.signal }, {}].map((options) =>
      db.put('k', 1, options).catch(({ code, outcome }: { code: string; outcome: string }) => `${code} ${outcome}`),
    );
    const held = await holding;
    calm.cluster.network.blocks.add((from) => from === 'client-2');
    held.breakStream();
    expect(await calls[0]).toBe('UndeterminedResult unknown');
    aborter.abort();
    expect(await calls[1]).toBe('Aborted unknown');
    await db.close({ drainMs: 0 });
    expect(await calls[2]).toBe('ClientClosed unknown');
  }));
