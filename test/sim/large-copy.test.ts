/** A leader waits for a replica of a large region that makes progress, and PD says so if it can never catch up. */
import { expect, test } from 'vitest';
import { KIB, MIB } from '../../src/base/units.ts';
import { operatorRow } from '../../src/dashboard/observe/rows.ts';
import { describeCopy } from '../../src/meta/replica-copy.ts';
import { byDepth, longTest, soakTest } from '../support/depth.ts';
import { CalmCluster } from './calm-cluster.ts';
import type { Machine } from './full-cluster.ts';

const SPLIT_BYTES = 16 * KIB;
const ROW_BYTES = 8 * KIB;
/** The region has fifty times the split size. */
const ROWS = 100;
const PUTS_MAX = 5_000;

const CONFIG = {
  stores: 4,
  balance: false,
  splitKeys: 0,
  raftstore: {
    regionSplitSizeBytes: SPLIT_BYTES,
    regionMaxSizeBytes: 1.5 * SPLIT_BYTES,
    logGcSizeLimitBytes: SPLIT_BYTES,
    snapshotChunkBytes: 16 * KIB,
    maxSizePerMsgBytes: 16 * KIB,
    maxInflightBytes: 32 * KIB,
    maxInflightMsgs: 256,
    maxCommittedPerReadyBytes: MIB,
    maxPeerDownMs: 15_000,
    splitCheckMs: 500,
  },
};

const nameOf = ({ id }: Machine) => `store-${id}`;

class LargeRegion {
  /** The pause between two puts, which stop at 0. */
  putEveryMs = 0;
  readonly #puts: Promise<unknown>[] = [];
  readonly calm: CalmCluster;
  readonly id: number;
  readonly spare: Machine;
  readonly leader: Machine;
  readonly followers: Machine[];

  constructor(calm: CalmCluster, { id, peers, leader }: Awaited<ReturnType<CalmCluster['region']>>) {
    this.calm = calm;
    this.id = id;
    this.spare = [...calm.cluster.machines.values()].find((one) => peers.every((p) => p.storeId !== one.storeId))!;
    this.leader = calm.machineOf(leader);
    this.followers = peers.filter((peer) => peer.id !== leader?.id).map((peer) => calm.machineOf(peer));
  }

  static run(script: (large: LargeRegion) => Promise<void>) {
    const setUp = async (calm: CalmCluster) => {
      for (const name of ['balance-region', 'balance-leader', 'hot-region']) {
        await calm.admin.setSwitch(name, false);
      }
      await calm.admin.pinRegion((await calm.region('a')).id, true);
      for (let row = 0; row < ROWS; row++) {
        await calm.db.put(`a${row}`, new Uint8Array(ROW_BYTES));
      }
      await calm.until(async () => (await calm.region('a')).sizeBytes > 0.9 * ROWS * ROW_BYTES);
      const large = new LargeRegion(calm, await calm.region('a'));
      calm.cluster.hits.clear();
      await script(large);
      large.putEveryMs = 0;
      await Promise.all(large.#puts);
    };
    return CalmCluster.run(['m'], setUp, CONFIG, { limitMs: 900_000 });
  }

  /** Overwrites rows until the script ends. A failed put fails the test. */
  write(bytesPerSecond: number) {
    const wasWriting = this.putEveryMs > 0;
    this.putEveryMs = (1000 * ROW_BYTES) / bytesPerSecond;
    const loop = async () => {
      while (this.putEveryMs > 0 && this.#puts.length < PUTS_MAX) {
        this.#puts.push(this.calm.db.put(`a${this.#puts.length % ROWS}`, new Uint8Array(ROW_BYTES)));
        await this.calm.sleep(this.putEveryMs);
      }
    };
    if (!wasWriting) {
      this.#puts.push(loop());
    }
  }

  /** Limits the links to a machine. */
  limit(machine: Machine, bytesPerSecond: number) {
    const { machines, network } = this.calm.cluster;
    const lines = [...machines.values()].map((other) => network.line(nameOf(other), nameOf(machine)));
    for (const line of lines) {
      line.shape = { delayMs: 1, bytesPerSecond };
    }
  }

  async move(from: Machine = this.followers[0]!) {
    const made = await this.calm.admin.moveRegion(this.id, { fromStore: from.storeId, toStore: this.spare.storeId });
    return made.type === 'started' ? made.operator.id : expect.unreachable();
  }

  /** Returns the operator when it has ended, and what the dashboard showed of it meanwhile. */
  async follow(id: number) {
    const shown = new Set<string>();
    let operator = await this.calm.admin.operator(id);
    for (; operator.finishedUnixMs === undefined; operator = await this.calm.admin.operator(id)) {
      shown.add(operatorRow(operator).currentStep);
      await this.calm.sleep(500);
    }
    return { operator, shown: [...shown].join('\n') };
  }

  async copyTo({ storeId }: Machine) {
    return (await this.calm.region('a')).copies?.find((copy) => copy.storeId === storeId);
  }

  async findings() {
    return (await this.calm.admin.check({ check: 'regions', staleAfterMs: 3_600_000, certificateNoticeMs: 0 }))
      .findings;
  }

  get installations() {
    return this.calm.cluster.hits.get('install::after-state') ?? 0;
  }

  get stagedChunks() {
    return this.calm.cluster.hits.get('snapshot::after-stage') ?? 0;
  }
}

/** A chunk holds one row, because two rows with their keys exceed it. */
const ONE_SNAPSHOT_CHUNKS = 1.1 * ROWS;

test('a move takes one snapshot although the installation outlasts every timeout, and each phase shows its rate', () =>
  LargeRegion.run(async (large) => {
    const { calm, spare } = large;
    large.write(32 * KIB);
    large.limit(spare, 128 * KIB);
    const operator = large.follow(await large.move());
    await calm.until(async () => large.stagedChunks >= ROWS - 5);
    spare.disk.setBehavior({ writeDelayMs: [250, 250] });
    await calm.until(async () => (await large.copyTo(spare))?.phase === 'installing');
    await calm.sleep(17_000);
    expect([large.installations, (await calm.region('a')).downPeers]).toEqual([0, []]);
    expect(await large.findings()).toMatchObject([{ message: expect.stringContaining('has installed') }]);
    spare.disk.setBehavior({ writeDelayMs: [1, 2] });
    const { operator: ended, shown } = await operator;
    expect([ended.status, large.installations]).toEqual(['success', 1]);
    expect(large.stagedChunks).toBeLessThan(ONE_SNAPSHOT_CHUNKS);
    expect(shown).toMatch(/copied \d+\.\d KiB of \d+\.\d KiB at 1\d\d\.\d KiB\/s, now to store \d+; about \d\.0s left/);
    expect(shown).toMatch(/has installed \d+\.\d KiB of 80\d\.\d KiB at \d+\.\d KiB\/s; about \d+\.0s left/);
    expect(shown).toMatch(
      /lacks \d+\.\d KiB of the log, and replays 1\d\d\.\d KiB\/s, while .* by 3\d\.\d KiB\/s; about/,
    );
  }));

test.each(byDepth(['receiving'], ['receiving', 'installing']))(
  'a copy continues if the leader changes while it is %s',
  (phase) =>
    LargeRegion.run(async (large) => {
      const { calm, spare, leader } = large;
      large.write(32 * KIB);
      large.limit(spare, 128 * KIB);
      const pause = `${spare.id}!snapshot::before-install`;
      calm.cluster.failpoints.set(pause, { type: 'pause' });
      const operator = large.follow(await large.move());
      await calm.until(async () => (await large.copyTo(spare))?.phase === phase);
      await calm.admin.setStoreSettings(leader.storeId, { leadersEvicted: true });
      await calm.until(async () => (await calm.region('a')).leader?.storeId !== leader.storeId);
      expect([large.stagedChunks < ROWS, large.installations]).toEqual([phase === 'receiving', 0]);
      await calm.sleep(30_000);
      calm.cluster.failpoints.delete(pause);
      expect([(await operator).operator.status, large.installations]).toEqual(['success', 1]);
      expect(large.stagedChunks).toBeLessThan(ONE_SNAPSHOT_CHUNKS);
    }),
);

test.each([
  ['the log', 10_000, 0],
  ['a snapshot', 25_000, 1],
])('a follower that returns gets %s, whichever is smaller', (_, downMs, installations) =>
  LargeRegion.run(async (large) => {
    const { calm } = large;
    const follower = large.followers[0]!;
    large.write(32 * KIB);
    const reconnect = calm.cutOff(follower);
    await calm.sleep(downMs);
    large.limit(follower, 96 * KIB);
    reconnect();
    await calm.until(async () => (await large.copyTo(follower))?.phase === 'replaying');
    expect((await calm.region('a')).copies?.map((copy) => describeCopy(copy))).toEqual([
      expect.stringContaining('of the log, and replays'),
    ]);
    await calm.until(async () => (await calm.region('a')).pendingPeers.length === 0);
    expect(large.installations).toBe(installations);
  }),
);

longTest('PD names both rates if a replica can never catch up, and the copy waits until the writes slow down', () =>
  LargeRegion.run(async (large) => {
    const { calm, spare } = large;
    large.write(96 * KIB);
    large.limit(spare, 64 * KIB);
    const { operator, shown } = await large.follow(await large.move());
    const rates = /takes in 6\d\.\d KiB\/s, while the region's log grows by 9\d\.\d KiB\/s; the copy/;
    expect(operator).toMatchObject({
      status: 'canceled',
      reasonCode: 'CannotCatchUp',
      reason: expect.stringMatching(rates),
    });
    expect(shown).toContain('it cannot catch up at these rates');
    await calm.sleep(45_000);
    expect(await large.findings()).toMatchObject([{ code: 'CannotCatchUp', message: expect.stringMatching(rates) }]);
    expect((await calm.admin.status()).problems).toMatchObject([
      { code: 'CannotCatchUp', message: expect.stringMatching(rates) },
    ]);
    await expect(large.move()).rejects.toThrow(rates);
    expect(large.stagedChunks).toBeLessThan(ONE_SNAPSHOT_CHUNKS);
    large.putEveryMs = 0;
    await calm.until(async () => (await large.findings()).length === 0);
    expect((await large.follow(await large.move())).operator.status).toBe('success');
  }),
);

soakTest('a voter that can never catch up gets its snapshots further and further apart', () =>
  LargeRegion.run(async (large) => {
    const { calm } = large;
    large.write(64 * KIB);
    large.limit(large.followers[0]!, 24 * KIB);
    const pausesMs: number[] = [];
    for (let i = 0; i < 2; i++) {
      await calm.until(async () => (await large.copyTo(large.followers[0]!))?.phase === 'abandoned');
      const startMs = calm.cluster.scheduler.nowMs;
      await calm.until(async () => (await large.copyTo(large.followers[0]!))?.phase === 'receiving');
      pausesMs.push(calm.cluster.scheduler.nowMs - startMs);
    }
    expect(pausesMs[0]).toBeGreaterThan(55_000);
    expect(pausesMs[1]).toBeGreaterThan(1.8 * pausesMs[0]!);
  }),
);

longTest('the pause after an abandoned copy ends when the region has no majority without that replica', () =>
  LargeRegion.run(async (large) => {
    const { calm } = large;
    const [slow, other] = large.followers as [Machine, Machine];
    large.write(64 * KIB);
    large.limit(slow, 24 * KIB);
    await calm.until(async () => (await large.copyTo(slow))?.phase === 'abandoned');
    large.putEveryMs = 0;
    large.limit(slow, 10 * MIB);
    await calm.sleep(500);
    const reconnect = calm.cutOff(other);
    await calm.db.put('a0', new Uint8Array(1), { timeoutMs: 10_000 });
    expect(large.installations).toBe(1);
    reconnect();
  }),
);

test('a leader that is short of space does not keep the log, and says so', () =>
  LargeRegion.run(async (large) => {
    const { space } = large.leader.store!.cluster;
    const allowances = { put: 64 * KIB, copy: MIB, minority: MIB, free: MIB };
    large.limit(large.spare, 64 * KIB);
    large.write(16 * KIB);
    space.measured = { ...space.measured, allowances };
    const { operator } = await large.follow(await large.move());
    expect(operator).toMatchObject({
      reasonCode: 'CannotCatchUp',
      reason: expect.stringContaining('have no space for more of it'),
    });
  }));
