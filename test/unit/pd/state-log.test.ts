import { describe, expect, test } from 'vitest';
import { toHex, utf8 } from '../../../src/base/bytes.ts';
import type { Env } from '../../../src/env/env.ts';
import { NO_FAILPOINTS } from '../../../src/env/failpoints.ts';
import { SILENT_LOGGER } from '../../../src/env/log.ts';
import { DEFAULT_GROUP_CONFIG } from '../../../src/pd/replication/config.ts';
import { LeadershipLostError, NotLeaderError } from '../../../src/pd/replication/errors.ts';
import { foundGroup, loadGroup } from '../../../src/pd/replication/group-disk.ts';
import { LOG_KEYS, MEMBERS_KEY } from '../../../src/pd/replication/group-record.ts';
import { NO_TRANSPORT, PdGroup } from '../../../src/pd/replication/group-loop.ts';
import { TermLog } from '../../../src/pd/replication/term-log.ts';
import { openDirectory } from '../../../src/pd/pd-member.ts';
import { createMemoryEngineFactory } from '../../sim/memory/memory-engine.ts';
import { MemoryDisk } from '../../sim/memory/crash-model.ts';
import { type Engine, EngineOpenError } from '../../../src/env/engine.ts';
import { formatRegion } from '../../../src/meta/region.ts';
import { encodeRecord, RecordError } from '../../../src/codec/record.ts';
import { createRng } from '../../../src/env/rng.ts';
import type { KeptRange } from '../../../src/pd/cluster/kept-ranges.ts';
import { decodeKeptRanges, encodeKeptRanges } from '../../../src/pd/state/kept-range-record.ts';
import type { RegionPause } from '../../../src/pd/cluster/pauses.ts';
import type { StoreRecord } from '../../../src/pd/cluster/store-info.ts';
import type { SchedulerRecord } from '../../../src/pd/schedule/scheduler-settings.ts';
import type { PlacementRule } from '../../../src/pd/schedule/placement/rule.ts';
import type { RunTimeSettings } from '../../../src/pd/settings.ts';
import type { ClusterMeta, PdCommand } from '../../../src/pd/state/pd-state.ts';
import {
  decodeGc,
  decodeLimit,
  decodeMeta,
  decodePauses,
  decodeStore,
  decodeSwitches,
  encodeGc,
  encodeLimit,
  encodeMeta,
  encodePauses,
  encodeStore,
  encodeSwitches,
  regionKey,
} from '../../../src/pd/state/record.ts';
import { decodeSchedulers, encodeSchedulers } from '../../../src/pd/state/scheduler-record.ts';
import { decodeCommand, encodeCommand } from '../../../src/pd/state/command-record.ts';
import { decodeSettings, encodeSettings } from '../../../src/pd/state/settings-record.ts';
import { loadRegions, loadState } from '../../../src/pd/state/state-log.ts';
import { ManualClock } from '../../support/manual-clock.ts';
import { R, S, makeRegion } from './world.ts';

const record = (id: number, state: 'up' | 'offline' | 'tombstone' = 'up'): StoreRecord => ({
  store: {
    id: S(id),
    address: `127.0.0.1:${id}`,
    statusAddress: '',
    state,
    labels: [{ key: 'host', value: `h${id}` }],
    version: '1.0',
    startTimestamp: 1_700_000_000,
  },
  physicallyDestroyed: id === 2,
  lastHeartbeatWallMs: 1_700_000_000_123,
});

class Disk {
  readonly clock: ManualClock = new ManualClock();
  readonly disk: MemoryDisk = new MemoryDisk(createRng(7));
  group: PdGroup | undefined;

  open(): Promise<Engine> {
    return this.clock.settle(
      createMemoryEngineFactory(this.disk, this.clock).open({ path: 'pd', createIfMissing: true }),
    );
  }

  async openLog(): Promise<{ log: TermLog; engine: Engine; regions: readonly { readonly id: number }[] }> {
    const engine = await this.open();
    return this.clock.settle(this.#openLog(engine));
  }

  async #openLog(engine: Engine): Promise<Awaited<ReturnType<Disk['openLog']>>> {
    const content = await openDirectory(engine, undefined);
    if (content.type !== 'member') {
      await foundGroup(engine, { id: 1, name: 'pd', address: 'pd:1' }, 0n);
    }
    const saved = await loadGroup(engine);
    const term = await new Promise<number>((resolve) => {
      const env: Env = {
        clock: this.clock,
        rng: createRng(3),
        net: { dial: () => neverCalled(), listen: () => neverCalled() },
        engines: createMemoryEngineFactory(this.disk, this.clock),
        failpoints: NO_FAILPOINTS,
        log: SILENT_LOGGER,
        abort: (_kind, reason) => {
          throw new Error(reason);
        },
      };
      this.group = new PdGroup({
        env,
        engine,
        id: 1,
        config: DEFAULT_GROUP_CONFIG,
        saved,
        restarted: content.type === 'member',
        transport: NO_TRANSPORT,
        events: { onLead: resolve, onStepDown: () => undefined, onRemoved: () => undefined },
      });
      this.group.start();
    });
    await this.group?.flush();
    const regions = await loadRegions(engine);
    return { log: new TermLog({ group: this.group as PdGroup, clock: this.clock, term }), engine, regions };
  }

  async propose(log: TermLog, ...commands: PdCommand[]): Promise<string[]> {
    const results = await this.clock.settle(Promise.all(commands.map((command) => log.propose(command))));
    return results.map((result) => (result.type === 'done' ? 'done' : result.reason));
  }
}

const neverCalled = (): never => {
  throw new Error('a group of one uses no network');
};

/** Byte strings as text: a decoded one may be of another class than the one that was written. */
const inHex = (value: unknown): unknown =>
  value instanceof Uint8Array
    ? toHex(value)
    : Array.isArray(value)
      ? value.map(inHex)
      : typeof value === 'object' && value !== null && !(value instanceof Map)
        ? Object.fromEntries(Object.entries(value).map(([name, one]) => [name, inHex(one)]))
        : value;

const KEPT: KeptRange = {
  name: 'sale',
  range: { start: utf8('a'), end: utf8('m') },
  reason: 'why',
  actor: 'me',
  untilWallMs: 1_700_000_005_000,
};
const PAUSE: RegionPause = {
  range: { start: utf8('a'), end: utf8('m') },
  regionId: R(2),
  reason: 'disk check',
  actor: 'me',
  sinceWallMs: 1_700_000_000_000,
  untilWallMs: 1_700_000_600_000,
};

const INIT: PdCommand = { type: 'init-cluster', clusterId: 2n ** 52n + 1n, maxReplicas: 3 };
const FIRST = makeRegion({ id: 2, on: ['1'] });
const BOOTSTRAP: PdCommand = { type: 'bootstrap', store: record(1), region: FIRST, wallMs: 5 };

const SCHEDULER: SchedulerRecord = {
  name: 'grant-leader',
  version: 1,
  presence: 'added',
  stores: [S(2), S(7)],
  parameters: [
    ['batch', 3],
    ['interval', 2_000],
    ['ratio', 1.25],
  ],
};

const SETTINGS: RunTimeSettings = {
  version: 1,
  values: new Map<string, number | boolean | readonly string[]>([
    ['joint-consensus', false],
    ['location-labels', ['zone']],
    ['low-space-ratio', 0.7],
    ['mergeable-by-a-newer-program', 2 ** 40],
  ]),
  author: { actor: 'me', reason: 'more room' },
  changedWallMs: 1_700_000_000_000,
};

const RULE: PlacementRule = {
  group: 'default',
  id: 'ssd',
  index: 1,
  override: true,
  range: { start: Uint8Array.of(1), end: Uint8Array.of(2, 255) },
  role: 'follower',
  count: 2,
  constraints: [
    { key: 'disk', op: 'not-in', values: ['hdd', 'tape'] },
    { key: 'zone', op: 'exists', values: [] },
  ],
  locationLabels: ['zone', 'host'],
  isolationLevel: 'zone',
  version: 1,
};

describe('state machine', () => {
  test('a cluster is founded once, and bootstrapped once', async () => {
    const disk = new Disk();
    const { log } = await disk.openLog();
    expect(await disk.propose(log, BOOTSTRAP, INIT, INIT, BOOTSTRAP, BOOTSTRAP)).toEqual([
      'exists',
      'done',
      'exists',
      'done',
      'exists',
    ]);
    expect(log.state.meta).toMatchObject({ bootstrapped: true, clusterId: 2n ** 52n + 1n, firstRegion: { id: 2 } });
  });

  test('a first region that does not cover everything with one peer on the first store is refused', async () => {
    const disk = new Disk();
    const { log } = await disk.openLog();
    await disk.propose(log, INIT);
    for (const region of [
      makeRegion({ id: 2, start: 'a', on: ['1'] }),
      makeRegion({ id: 2, on: ['1', '2'] }),
      makeRegion({ id: 2, on: ['2'] }),
      makeRegion({ id: 2, on: ['1'], version: 0 }),
      makeRegion({ id: 0, on: ['1'] }),
    ]) {
      expect(await disk.propose(log, { ...BOOTSTRAP, region })).toEqual(['invalid']);
    }
  });

  test('an id window is extended only from the limit the proposer knows', async () => {
    const disk = new Disk();
    const { log } = await disk.openLog();
    expect(
      await disk.propose(
        log,
        { type: 'extend-ids', expected: 0, limit: 100 },
        { type: 'extend-ids', expected: 0, limit: 200 },
        { type: 'extend-ids', expected: 100, limit: 100 },
        { type: 'extend-ids', expected: 100, limit: 200 },
      ),
    ).toEqual(['done', 'not-current', 'not-current', 'done']);
  });

  test('reservations of time and safe points only grow', async () => {
    const disk = new Disk();
    const { log } = await disk.openLog();
    expect(
      await disk.propose(
        log,
        { type: 'extend-tso', savedMs: 10 },
        { type: 'extend-tso', savedMs: 10 },
        { type: 'extend-tso', savedMs: 11 },
      ),
    ).toEqual(['done', 'not-current', 'done']);
    await disk.propose(
      log,
      { type: 'advance-gc-safe-point', safePoint: 9n },
      { type: 'advance-gc-safe-point', safePoint: 4n },
    );
    expect(log.state.gcSafePoint).toBe(9n);
  });
});

describe('persistence', () => {
  test('everything is there again after the process was killed', async () => {
    const disk = new Disk();
    const { log } = await disk.openLog();
    await disk.propose(
      log,
      INIT,
      BOOTSTRAP,
      { type: 'put-store', record: record(2, 'offline') },
      { type: 'extend-ids', expected: 0, limit: 2_000 },
      { type: 'extend-tso', savedMs: 1_700_000_005_000 },
      { type: 'set-switch', name: 'merge-checker', enabled: true },
      { type: 'set-max-replicas', maxReplicas: 5 },
      { type: 'advance-gc-safe-point', safePoint: 2n ** 60n },
      {
        type: 'put-service-safe-point',
        point: { serviceId: 'cdc', safePoint: 2n ** 61n, expiresAtSeconds: Number.MAX_SAFE_INTEGER },
      },
      { type: 'change-rules', change: { baseVersion: 0, version: 1, puts: [RULE], deletes: [] } },
      { type: 'change-scheduler', record: SCHEDULER, baseVersion: 0 },
      { type: 'change-documents', settings: { baseVersion: 0, settings: SETTINGS } },
    );
    log.saveRegion(makeRegion({ id: 3, start: 'm', on: ['1'] }));
    log.saveRegion(makeRegion({ id: 4, start: 'x', on: ['1'] }));
    log.deleteRegion(R(4));
    await disk.clock.settle(log.flush());
    disk.disk.crash('power-loss');
    const again = await disk.openLog();
    expect(again.log.state.meta).toMatchObject({ clusterId: 2n ** 52n + 1n, bootstrapped: true, maxReplicas: 5 });
    expect([...again.log.state.stores.values()]).toEqual([record(1), record(2, 'offline')]);
    expect([again.log.state.idLimit, again.log.state.tsoSavedMs]).toEqual([2_000, 1_700_000_005_000]);
    expect([...again.log.state.switches]).toEqual([['merge-checker', { enabled: true }]]);
    expect(again.log.state.gcSafePoint).toBe(2n ** 60n);
    expect(again.log.state.settings).toEqual(SETTINGS);
    expect(again.log.state.serviceSafePoints.get('cdc')?.safePoint).toBe(2n ** 61n);
    expect([again.log.state.ruleVersion, ...again.log.state.rules.values()]).toEqual([1, RULE]);
    expect([...again.log.state.schedulers.values()]).toEqual([SCHEDULER]);
    expect(again.regions.map((region) => region.id)).toEqual([2, 3]);
  });

  test('a change of a scheduler that was planned on another version is refused', async () => {
    const disk = new Disk();
    const { log } = await disk.openLog();
    await disk.propose(log, INIT, { type: 'change-scheduler', record: SCHEDULER, baseVersion: 0 });
    const refusal = { type: 'refused', reason: 'not-current' };
    const again = (version: number, baseVersion: number) =>
      disk.clock.settle(log.propose({ type: 'change-scheduler', record: { ...SCHEDULER, version }, baseVersion }));
    expect(await again(2, 0)).toEqual(refusal);
    expect(await again(1, 1)).toEqual(refusal);
    expect(await again(2, 1)).toEqual({ type: 'done' });
    expect(log.state.schedulers.get('grant-leader')?.version).toBe(2);
  });

  test('a command that was acknowledged survives, one that was not may be lost', async () => {
    const disk = new Disk();
    const { log } = await disk.openLog();
    await disk.propose(log, INIT);
    let acknowledged = false;
    void log.propose({ type: 'extend-ids', expected: 0, limit: 500 }).then(() => {
      acknowledged = true;
    });
    disk.disk.crash('power-loss');
    expect(acknowledged).toBe(false);
    const again = await disk.openLog();
    expect([0, 500]).toContain(again.log.state.idLimit);
    expect(again.log.state.meta).toBeDefined();
  });

  test('commands that wait together are written together, in order', async () => {
    const disk = new Disk();
    const { log, engine } = await disk.openLog();
    let writes = 0;
    const write = engine.write.bind(engine);
    engine.write = (batch) => {
      writes++;
      return write(batch);
    };
    await disk.propose(
      log,
      ...Array.from(
        { length: 50 },
        (_unused, i): PdCommand => ({ type: 'extend-ids', expected: i * 10, limit: i * 10 + 10 }),
      ),
    );
    // One batch of log entries, one of what they changed.
    expect(writes).toBe(2);
    expect(log.state.idLimit).toBe(500);
  });

  test('a failed write rejects what waits and everything after it', async () => {
    const disk = new Disk();
    const { log } = await disk.openLog();
    await disk.propose(log, INIT);
    disk.disk.failNextWrite('write-error');
    const command: PdCommand = { type: 'extend-ids', expected: 0, limit: 10 };
    await expect(disk.propose(log, command)).rejects.toThrow(LeadershipLostError);
    await expect(disk.propose(log, command)).rejects.toThrow(NotLeaderError);
  });

  test('a directory of a program that knew no groups goes on as a group of one', async () => {
    const disk = new Disk();
    const { log, engine } = await disk.openLog();
    await disk.propose(log, INIT, BOOTSTRAP, { type: 'extend-ids', expected: 0, limit: 2_000 });
    const batch = engine.createBatch();
    for (const range of [LOG_KEYS, { start: utf8('group/'), end: utf8('group0') }]) {
      for (const [key] of (await disk.clock.settle(engine.scan({ range, limit: 1_000 }))).entries) {
        batch.del(key);
      }
    }
    batch.del(MEMBERS_KEY);
    await disk.clock.settle(disk.group?.close() ?? Promise.resolve());
    await disk.clock.settle(engine.write(batch));
    await disk.clock.settle(engine.close());
    const again = await disk.openLog();
    expect(again.log.state.meta?.clusterId).toBe(2n ** 52n + 1n);
    expect(await disk.propose(again.log, { type: 'extend-ids', expected: 2_000, limit: 3_000 })).toEqual(['done']);
    expect(again.regions.map((region) => region.id)).toEqual([2]);
  });

  test('a corrupt region is found when the directory is opened, and loading the state does not read it again', async () => {
    const disk = new Disk();
    const { log, engine } = await disk.openLog();
    await disk.propose(log, { type: 'init-cluster', clusterId: 7n, maxReplicas: 3 });
    const batch = engine.createBatch();
    batch.put(regionKey(FIRST.id), utf8('not a region'));
    await disk.clock.settle(engine.write(batch));
    await expect(disk.clock.settle(openDirectory(engine, undefined))).rejects.toThrow(RecordError);
    expect((await disk.clock.settle(loadGroup(engine))).state.meta?.clusterId).toBe(7n);
  });

  test('a database with other content is refused', async () => {
    const disk = new Disk();
    const engine = await disk.open();
    const batch = engine.createBatch();
    batch.put(utf8('something'), utf8('else'));
    await disk.clock.settle(engine.write(batch));
    await expect(disk.clock.settle(loadState(engine))).rejects.toThrow(EngineOpenError);
  });

  const meta = {
    clusterId: 2n ** 52n + 1n,
    bootstrapped: true,
    maxReplicas: 3,
    bootstrapWallMs: 1_700_000_000_123,
    firstRegion: FIRST,
  };
  /** Decoded keys are of another byte array class than written ones. */
  const readable = (decoded: ClusterMeta): object => ({
    ...decoded,
    firstRegion: decoded.firstRegion === undefined ? undefined : formatRegion(decoded.firstRegion),
  });
  const switches = new Map([
    ['merge-checker', { enabled: true }],
    ['balance-leader', { enabled: false }],
  ]);
  const service = { serviceId: 'cdc', safePoint: 2n ** 61n, expiresAtSeconds: Number.MAX_SAFE_INTEGER };

  test.each([
    [
      'store',
      encodeStore(record(2, 'offline')),
      decodeStore,
      record(2, 'offline'),
      '9a0102ab3132372e302e302e313a32a0019192a4686f7374a26832a3312e30ce6553f100c3cb4278bcfe5687b000',
    ],
    [
      'cluster',
      encodeMeta(meta),
      (bytes: Uint8Array) => readable(decodeMeta(bytes)),
      readable(meta),
      '9601d30010000000000001c303cb4278bcfe5687b000c40f970102c400c40001019193ccc90100',
    ],
    ['small limit', encodeLimit(2_000), (bytes: Uint8Array) => decodeLimit(bytes, 'limit'), 2_000, '9201cd07d0'],
    [
      'large limit',
      encodeLimit(1_700_000_005_000),
      (bytes: Uint8Array) => decodeLimit(bytes, 'limit'),
      1_700_000_005_000,
      '9201cb4278bcfe57b88000',
    ],
    [
      'switches',
      encodeSwitches(switches),
      (bytes: Uint8Array) => new Map(decodeSwitches(bytes).switches),
      switches,
      '92019292ae62616c616e63652d6c6561646572c292ad6d657267652d636865636b6572c3',
    ],
    [
      'schedulers',
      encodeSchedulers([SCHEDULER, { ...SCHEDULER, name: 'balance-leader', presence: 'removed', stores: [] }]),
      decodeSchedulers,
      [{ ...SCHEDULER, name: 'balance-leader', presence: 'removed', stores: [] }, SCHEDULER],
      '92019295ae62616c616e63652d6c65616465720102909392a562617463680392a8696e74657276616ccd07d092a5726174696fcb3ff400000000000095ac6772616e742d6c656164657201019202079392a562617463680392a8696e74657276616ccd07d092a5726174696fcb3ff4000000000000',
    ],
    [
      'kept ranges',
      encodeKeptRanges([KEPT]),
      decodeKeptRanges,
      [KEPT],
      '92019196a473616c65c40161c4016da3776879a26d65cb4278bcfe57b88000',
    ],
    [
      'pauses',
      encodePauses([PAUSE]),
      decodePauses,
      [PAUSE],
      '92019197c40161c4016d02aa6469736b20636865636ba26d65cb4278bcfe56800000cb4278bcfee8fc0000',
    ],
    [
      'settings',
      encodeSettings(SETTINGS),
      decodeSettings,
      SETTINGS,
      '9601019492af6a6f696e742d636f6e73656e737573c292af6c6f636174696f6e2d6c6162656c7391a47a6f6e6592af6c6f772d73706163652d726174696fcb3fe666666666666692bc6d6572676561626c652d62792d612d6e657765722d70726f6772616dcb4270000000000000a26d65a96d6f726520726f6f6dcb4278bcfe56800000',
    ],
    [
      'safe points',
      encodeGc(2n ** 60n, new Map([['cdc', service]])),
      decodeGc,
      { safePoint: 2n ** 60n, outcomeSafePoint: 0n, services: [service] },
      '9301d310000000000000009193a3636463d32000000000000000cb433fffffffffffff',
    ],
  ] as [string, Uint8Array, (bytes: Uint8Array) => unknown, unknown, string][])(
    'a %s record has fixed bytes in format 1 and reads back',
    (_what, bytes, decode, value, golden) => {
      expect(toHex(bytes)).toBe(golden);
      expect(inHex(decode(bytes))).toEqual(inHex(value));
    },
  );

  const commands: readonly PdCommand[] = [
    INIT,
    BOOTSTRAP,
    { type: 'put-store', record: record(2, 'offline') },
    { type: 'set-max-replicas', maxReplicas: 5 },
    { type: 'set-max-replicas', maxReplicas: -1 },
    { type: 'extend-ids', expected: 1_000, limit: 2_000 },
    { type: 'extend-tso', savedMs: 1_700_000_005_000 },
    { type: 'set-switch', name: 'merge-checker', enabled: true },
    { type: 'set-switch', name: 'merge-checker', enabled: false, untilWallMs: 1_700_000_005_000 },
    { type: 'pause-range', pause: PAUSE },
    { type: 'pause-range', pause: { ...PAUSE, untilWallMs: undefined } },
    { type: 'resume-range', range: PAUSE.range },
    { type: 'keep-range', kept: KEPT, wallMs: 1_700_000_000_000 },
    { type: 'forget-pauses', wallMs: 1_700_000_005_000 },
    { type: 'advance-gc-safe-point', safePoint: 2n ** 60n },
    { type: 'put-service-safe-point', point: service },
    { type: 'drop-service-safe-point', serviceId: 'cdc' },
    { type: 'change-rules', change: { baseVersion: 0, version: 1, puts: [RULE], deletes: [{ group: 'x', id: 'y' }] } },
    { type: 'change-scheduler', record: SCHEDULER, baseVersion: 0 },
    {
      type: 'change-scheduler',
      record: { name: 'x', version: 2, presence: undefined, stores: [], parameters: [] },
      baseVersion: 1,
    },
    { type: 'change-documents', settings: { baseVersion: 0, settings: SETTINGS } },
    {
      type: 'change-documents',
      rules: { baseVersion: 3, version: 4, puts: [RULE], deletes: [] },
      resources: { baseVersion: 7, version: 8, puts: [], deletes: [{ kind: 'Partition', name: 'p' }] },
      schedulers: [{ record: SCHEDULER, baseVersion: 0 }],
      switches: [{ name: 'merge-checker', enabled: true }],
    },
  ];

  test.each(commands.map((command) => [command.type, command] as const))(
    'a command %s reads back',
    (_type, command) => {
      const decoded = decodeCommand(encodeCommand(command));
      expect(decoded).toMatchObject({ type: command.type });
      expect(toHex(encodeCommand(decoded))).toBe(toHex(encodeCommand(command)));
      if (command.type !== 'bootstrap') {
        expect(inHex(decoded)).toEqual(inHex(command));
      }
    },
  );

  test('commands have fixed bytes in format 1', () => {
    expect(commands.map((command) => toHex(encodeCommand(command))).filter((hex) => hex.length < 60)).toEqual(GOLDEN);
  });

  test('a command that only a newer program knows is not skipped', () => {
    expect(() => decodeCommand(encodeRecord(1, [999, 1]))).toThrow('unknown kind');
  });
});

const GOLDEN: readonly string[] = [
  '940101d3001000000000000103',
  '93010405',
  '930104ff',
  '940105cd03e8cd07d0',
  '930106cb4278bcfe57b88000',
  '940107ad6d657267652d636865636b6572c3',
  '950107ad6d657267652d636865636b6572c2cb4278bcfe57b88000',
  '94010ec40161c4016d',
  '93010fcb4278bcfe57b88000',
  '930108d31000000000000000',
  '950109a3636463d32000000000000000cb433fffffffffffff',
  '93010aa3636463',
  '9401110195a17802009090',
];
