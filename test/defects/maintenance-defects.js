/**
 * Planted defects of regions that people rest, drain, lock and reload; see `sim-defects.js`. Scripted scenarios, not seeds, find
 * `unavailable-for-ever` and `fence-follows-the-split-later`.
 */

const GATE = 'src/region/maintenance/gate.ts';
const DUTIES = 'src/region/maintenance/duties.ts';

const LIST = [
  {
    name: 'version-stays-when-paused',
    edits: [
      {
        file: 'src/region/maintenance/execute.ts',
        find: 'version: before.epoch.version + 1 }',
        replace: 'version: before.epoch.version }',
      },
      {
        file: 'src/region/apply/admin-commands.ts',
        find: "'set-maintenance': {\n    epoch: epochRule('vc', 'v')",
        replace: "'set-maintenance': {\n    epoch: epochRule('vc', '')",
      },
    ],
  },
  {
    name: 'gate-forgets-compare-and-swap',
    file: GATE,
    find: "(op.type === 'compare-and-swap' && !op.deletes) ||",
    replace: '',
  },
  {
    name: 'gate-forgets-batches',
    file: GATE,
    find: "=== 'draining' && ops.some(storesValue)",
    replace: "=== 'draining' && ops.length === 1 && ops.some(storesValue)",
  },
  {
    name: 'paused-followers-answer',
    edits: [
      {
        file: 'src/region/read/admit.ts',
        find: '({ region, ctx }: Replica,',
        replace: '({ region, ctx, isLeader }: Replica,',
      },
      {
        file: 'src/region/read/admit.ts',
        find: 'return error === undefined ||',
        replace: 'return !isLeader || error === undefined ||',
      },
    ],
  },
  {
    name: 'waiting-reads-forget-the-pause',
    // The version of the epoch tells them as well.
    edits: [
      {
        file: 'src/region/read/read.ts',
        find: 'if (request.header.epoch.version !== region.epoch.version) {',
        replace: 'if (request.header.epoch.version > region.epoch.version) {',
      },
      {
        file: 'src/region/read/read.ts',
        find: 'const error = maintenanceError(replica, request);',
        replace: 'const error = undefined;',
      },
    ],
  },
  {
    name: 'parts-of-a-split-are-available',
    file: 'src/region/split/split-region.ts',
    find: '      ...shared,\n',
    replace: '',
  },
  {
    name: 'snapshot-forgets-the-pause',
    file: 'src/region/snapshot/generate.ts',
    find: 'encodeSnapshotDescriptor({ snapshotId, region, maxRevision })',
    replace: 'encodeSnapshotDescriptor({ snapshotId, region: { ...region, maintenance: undefined }, maxRevision })',
  },
  {
    name: 'restart-forgets-the-pause',
    file: 'src/store/restore.ts',
    find: '    region,\n    raftState,',
    replace: '    region: { ...region, maintenance: undefined },\n    raftState,',
  },
  {
    name: 'pause-without-end-is-over',
    file: DUTIES,
    find: 'maintenance.resumeAtMs !== 0 && ',
    replace: '',
  },
  {
    name: 'refusal-names-another-state',
    file: GATE,
    find: "'MaintenancePaused' : 'MaintenanceUnavailable'",
    replace: "'MaintenanceUnavailable' : 'MaintenancePaused'",
  },
  {
    name: 'pause-ends-early',
    file: DUTIES,
    find: 'nowMs >= maintenance.resumeAtMs',
    replace: 'nowMs >= maintenance.resumeAtMs - 400',
  },
  {
    name: 'pause-ends-the-drain',
    file: 'src/meta/maintenance.ts',
    find: "(mode !== 'available' && current.isDraining)",
    replace: "(mode === 'unavailable' && current.isDraining)",
  },
  {
    name: 'lock-ignored-by-splits',
    file: GATE,
    find: "(NEEDS_DATA.has(type) || type === 'change-peer')",
    replace: "(type === 'prepare-merge' || type === 'change-peer')",
  },
  {
    name: 'lock-overtaken-by-membership',
    file: 'src/region/admin-proposal.ts',
    find: "type === 'change-peer' && replica.epochChecker?.proposedIndex",
    replace: "type === 'commit-merge' && replica.epochChecker?.proposedIndex",
  },
  {
    name: 'anybody-unlocks',
    file: 'src/meta/maintenance.ts',
    find: 'current.lock !== undefined && current.lock.holder !== change.holder',
    replace: "current.lock?.kind === 'reload' && current.lock.holder !== change.holder",
  },
  {
    name: 'merge-ignores-states',
    file: 'src/region/merge/prepare.ts',
    find: 'if (unequal !== undefined) {',
    replace: "if (unequal?.code === 'MaintenanceLocked') {",
  },
  {
    name: 'drained-by-an-old-count',
    file: 'src/region/maintenance/change.ts',
    find: 'upkeep.drainedVersion = undefined;',
    replace: 'upkeep.drainedVersion = replica.size.keys === 0 ? region.epoch.version : undefined;',
  },
  {
    name: 'reload-by-an-old-comparison',
    file: DUTIES,
    find: '!isFresh || ',
    replace: '',
  },
  {
    name: 'unavailable-regions-are-measured',
    edits: [
      { file: 'src/region/split/measure.ts', find: '    isTakenAway(replica.region) ||\n', replace: '' },
      { file: 'src/region/split/check.ts', find: '.some(isTakenAway)', replace: '.some(() => false)' },
    ],
  },
  {
    name: 'verdict-is-not-awaited',
    test: 'test/scenario/reload.test.ts',
    file: 'src/region/consistency/execute.ts',
    find: '!hash.isReadyFor(index, region)',
    replace: 'false',
  },
  {
    name: 'unavailable-for-ever',
    file: 'src/region/snapshot/ready.ts',
    find: '!isTakenAway(region) || upkeep.stalledAt === node.committed',
    replace: '!isTakenAway(region)',
  },
  {
    name: 'reload-keeps-the-statistics',
    file: DUTIES,
    find: 'size.set(Math.max(1, sizeBytes), keys);',
    replace: '',
  },
  {
    name: 'drain-ends-with-keys-left',
    file: DUTIES,
    find: 'isDrained && (afterDrain',
    replace: '(afterDrain',
  },
  {
    name: 'second-reload-begins',
    profile: 'full-maintenance',
    file: 'src/pd/reload/keeper.ts',
    find: 'return job === undefined\n',
    replace: 'return true\n',
  },
  {
    name: 'every-named-store-is-authoritative',
    profile: 'full-maintenance',
    file: 'src/pd/reload/keeper.ts',
    find: 'storeId: job.isAuthoritative ? job.storeId : 0,',
    replace: 'storeId: job.storeId,',
  },
  {
    name: 'pause-is-recorded-shorter',
    file: 'src/meta/maintenance.ts',
    find: "'draining' ? 0 : change.resumeAtMs,",
    replace: "'draining' ? 0 : Math.max(0, change.resumeAtMs - 100),",
  },
  {
    name: 'every-replica-passes',
    profile: 'full-maintenance',
    file: 'src/region/consistency/hash.ts',
    find: 'hash.update(key).update(value);',
    replace: '',
  },
  {
    name: 'fence-follows-the-split-later',
    profile: 'full-maintenance',
    file: 'src/region/split/execute.ts',
    find: 'handFenceOn(input, input.region, child);',
    replace: '',
  },
];

export const MAINTENANCE_DEFECTS = LIST.map((defect) => ({ room: 'maintenance', profile: 'maintenance', ...defect }));
