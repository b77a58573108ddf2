/** The store's resolver and the region's commands, with a correct client and one that sends random commands. */
import { expect, test } from 'vitest';
import { runSteps } from '../../src/base/steps.ts';
import { EMPTY_BYTES, utf8 } from '../../src/base/bytes.ts';
import type { TxnResult } from '../../src/codec/txn-command.ts';
import type { Engine } from '../../src/env/engine.ts';
import { createRng, type Rng } from '../../src/env/rng.ts';
import { NO_REVISION } from '../../src/meta/revision.ts';
import { laterTs } from '../../src/meta/timestamp.ts';
import type { LockInfo } from '../../src/meta/txn.ts';
import type { OpResult } from '../../src/region/messages.ts';
import { aborted } from '../../src/region/txn/commands/command.ts';
import { executeVersioned } from '../../src/region/txn/execute.ts';
import { commandProblem } from '../../src/region/txn/gate.ts';
import { byTransaction } from '../../src/region/txn/lock-waits.ts';
import { NO_TXN_SERVICES } from '../../src/region/txn/services.ts';
import { Resolver, storeClient } from '../../src/server/txn/resolver.ts';
import { WriteBuffer } from '../../src/storage/values.ts';
import { lockInfoOf, TxnRecords } from '../../src/storage/versions.ts';
import { type ClientCommand, faultyCommand, INVENTED_TIMESTAMPS } from '../support/faulty-client.ts';
import { forSeeds, runsOf, seedsOf } from '../support/replay.ts';
import { commit, pessimisticLock, prewrite, prewriteLocked } from '../support/txn-requests.ts';
import { FakeCluster } from '../unit/client/fake-cluster.ts';

const TTL_MS = 100;
/** Each client has keys in both regions. The correct client's primary is `a`. */
const CORRECT_KEYS = ['a', 'b', 'x'];
const FAULTY_KEYS = ['', 'c', 'y', 'z'];

/** The fake cluster routes the resolver's requests, and the product's commands execute them. */
class World {
  readonly cluster = new FakeCluster({ splits: ['m'] });
  readonly versioning = { segments: [{ start: EMPTY_BYTES, sinceTs: 1n }], safePoint: 0n, outcomeSafePoint: 0n };
  /** Runs before each request of the resolver. */
  meanwhile = (): void => {};
  readonly #buffer = new WriteBuffer({ observers: [], getSync: () => undefined } as unknown as Engine);
  readonly #core = storeClient(this.cluster.env, ['pd:1'], this.cluster.clusterId);

  constructor() {
    this.cluster.txn.before = (request) => {
      this.meanwhile();
      return this.run(request as ClientCommand);
    };
  }

  get records(): TxnRecords {
    return new TxnRecords(this.versioning, this.#buffer, this.#buffer);
  }

  now(): bigint {
    return this.cluster.txn.timestamp();
  }

  run(command: ClientCommand): TxnResult {
    const problem = commandProblem(command, 4096);
    if (problem !== undefined) {
      return aborted('invalid', problem);
    }
    const stamp = { nowMs: 1, requests: [1], timestamps: [this.now()] };
    const entry = { type: 'write', epoch: { confVer: 1, version: 1 }, ops: [{ type: 'txn', command }], stamp } as const;
    const [applied] = runSteps(executeVersioned(entry, this.records, NO_REVISION)).results;
    return (applied as Extract<OpResult, { type: 'txn' }>).result;
  }

  locks(): LockInfo[] {
    return [...FAULTY_KEYS, ...CORRECT_KEYS].map(utf8).flatMap((key) => {
      const { lock } = this.records.state(key);
      return lock === undefined ? [] : [lockInfoOf(key, lock)];
    });
  }

  /** Makes one attempt for each transaction, and returns whether all succeeded. */
  async resolve(locks: readonly LockInfo[], isForced = false): Promise<boolean> {
    const resolver = new Resolver(this.#core, NO_TXN_SERVICES.times);
    const attempts = [...byTransaction(locks)].map((group) => resolver.resolve(group, isForced));
    return (await this.cluster.clock.drive(Promise.all(attempts))).every(Boolean);
  }
}

/** Sends one command in each step, and yields the commit timestamp once the transaction is acknowledged. It dies at a failure. */
function* correctClient(world: World, rng: Rng, startTs: bigint): Generator<bigint | undefined, undefined> {
  const [isAsync, isPessimistic] = [rng.chance(0.5), rng.chance(0.3)];
  const lock = { primary: utf8('a'), lockTtlMs: TTL_MS };
  const options = { ...lock, isAsync, secondaries: CORRECT_KEYS.slice(1).map(utf8) };
  const keys = rng.chance(0.5) ? CORRECT_KEYS : CORRECT_KEYS.toReversed();
  let commitTs = 0n;
  for (const command of [
    ...(isPessimistic ? keys.map((key) => pessimisticLock(startTs, key, lock)) : []),
    ...keys.map((key) =>
      isPessimistic ? prewriteLocked(startTs, startTs, key, options) : prewrite(startTs, { [key]: 'v' }, options),
    ),
  ]) {
    yield;
    const result = world.run(command);
    if (result.type === 'failed') {
      return;
    }
    commitTs = laterTs(commitTs, result.type === 'prewritten' ? result.minCommitTs : 0n);
  }
  commitTs = isAsync ? commitTs : world.now();
  yield isAsync ? commitTs : undefined;
  for (const key of CORRECT_KEYS) {
    if (world.run(commit(startTs, commitTs, key)).type === 'failed') {
      return;
    }
    yield commitTs;
  }
}

test('every expired lock ends in one attempt, and the transaction of a correct client stays atomic', async () => {
  const seeds = seedsOf(runsOf(3000));
  let acknowledged = 0;
  await forSeeds(seeds, async (seed) => {
    const [world, rng] = [new World(), createRng(seed)];
    const [otherTs, correctTs, inventedTs] = [world.now(), world.now(), rng.pick(INVENTED_TIMESTAMPS)];
    const client = correctClient(world, rng, correctTs);
    // Only the garbage collection ends a lock with an endless TTL.
    const isForced = rng.chance(0.2);
    const ttlsMs = [0, TTL_MS, isForced ? Number.MAX_SAFE_INTEGER : 1];
    let acknowledgedTs: bigint | undefined;
    world.meanwhile = () => {
      acknowledgedTs = (rng.chance(0.4) ? client.next().value : undefined) ?? acknowledgedTs;
      const startTs = rng.pick([correctTs, correctTs, otherTs, inventedTs]);
      // With both the timestamp and the keys of the correct client, a command would be a part of its transaction.
      const keys = startTs !== correctTs && rng.chance(0.1) ? CORRECT_KEYS : FAULTY_KEYS;
      world.run(faultyCommand(rng, { startTs, nowTs: world.now(), keys, otherKeys: CORRECT_KEYS, ttlsMs }));
    };
    for (let steps = 2 + rng.below(25); steps > 0; steps--) {
      world.meanwhile();
      if (rng.chance(0.1)) {
        await world.cluster.clock.advance(rng.below(TTL_MS));
        await world.resolve(world.locks().filter(() => rng.chance(0.5)));
      }
    }
    world.meanwhile = () => {};
    await world.cluster.clock.advance(2 * TTL_MS);
    expect([await world.resolve(world.locks(), isForced), world.locks()]).toEqual([true, []]);
    const outcomes = CORRECT_KEYS.map((key) => world.records.outcome(utf8(key), correctTs) ?? 0n);
    expect(outcomes).toEqual(CORRECT_KEYS.map(() => acknowledgedTs ?? outcomes[0]));
    acknowledged += Number(acknowledgedTs !== undefined);
  });
  expect(acknowledged).toBeGreaterThanOrEqual(seeds.isChosen ? 0 : seeds.count / 5);
});

test('locks that name each other as primary are rolled back only once they have expired', async () => {
  const world = new World();
  const startTs = world.now();
  world.run(prewrite(startTs, { a: 'v' }, { primary: utf8('x') }));
  world.run(prewrite(startTs, { x: 'v' }, { primary: utf8('a') }));
  expect([await world.resolve(world.locks()), world.locks().length]).toEqual([false, 2]);
  await world.cluster.clock.advance(4_000);
  expect(await world.resolve(world.locks())).toBe(true);
  expect(['a', 'x'].map((key) => world.records.outcome(utf8(key), startTs))).toEqual([0n, 0n]);
});

test('a lock that forbids the commit timestamp of its primary commits as early as it can', async () => {
  const world = new World();
  const [startTs, commitTs, minCommitTs] = [world.now(), world.now(), world.now()];
  world.run(prewrite(startTs, { a: 'v', y: 'v' }));
  world.run(prewrite(startTs, { x: 'v' }, { primary: utf8('a'), minCommitTs }));
  world.run(commit(startTs, commitTs, 'a'));
  expect(await world.resolve(world.locks())).toBe(true);
  expect(['x', 'y'].map((key) => world.records.outcome(utf8(key), startTs))).toEqual([minCommitTs, commitTs]);
});

test('a lock that an unsafe recovery has brought back ends, although its outcome was collected', async () => {
  const world = new World();
  world.run(prewrite(world.now(), { x: 'v' }, { primary: utf8('a') }));
  world.versioning.outcomeSafePoint = world.now();
  expect([await world.resolve(world.locks()), world.locks()]).toEqual([true, []]);
});
