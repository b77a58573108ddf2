/** The table of admin commands. Each row has the command's epoch rule, its failpoint and its executor. */
import { assert } from '../../base/assert.ts';
import type { AdminCommand, AdminType, RaftCommand } from '../../codec/command.ts';
import type { RegionError } from '../../codec/region-error.ts';
import type { FailpointName } from '../../env/failpoint-names.ts';
import type { Region } from '../../meta/region.ts';
import type { ConfChangeV2 } from '../../raft/types.ts';
import { execDropHistory, execSetCapture } from '../changes/execute.ts';
import { execComputeHash, execVerifyHash } from '../consistency/execute.ts';
import { DATA_CHECKS, type EpochChecks, epochRule } from '../epoch.ts';
import { execCompactLog } from '../log/execute.ts';
import { execSetMaintenance } from '../maintenance/execute.ts';
import { execChangePeer } from '../membership/execute.ts';
import { execCommitMerge, execPrepareMerge, execRollbackMerge } from '../merge/execute.ts';
import { epochNotMatch } from '../refusal.ts';
import { execSplit } from '../split/execute.ts';
import type { AdminResult, AdminInput } from './admin-execution.ts';
import { execSetSafePoints, execSetVersioning } from '../txn/versioning.ts';
import type { Applying } from './waits.ts';

type CommandOf<Type extends AdminType> = Extract<AdminCommand, { type: Type }>;

interface Row<Type extends AdminType> {
  readonly epoch: EpochChecks;
  readonly failpoint: FailpointName;
  readonly execute: (input: AdminInput, command: CommandOf<Type>) => AdminResult | Applying<AdminResult>;
}

const ADMIN_COMMANDS: { readonly [Type in AdminType]: Row<Type> } = {
  'batch-split': { epoch: epochRule('vc', 'v'), failpoint: 'apply::before-split', execute: execSplit },
  'prepare-merge': {
    epoch: epochRule('vc', 'vc'),
    failpoint: 'apply::before-prepare-merge',
    execute: execPrepareMerge,
  },
  'commit-merge': { epoch: epochRule('vc', 'v'), failpoint: 'apply::before-commit-merge', execute: execCommitMerge },
  'rollback-merge': {
    epoch: epochRule('vc', 'v'),
    failpoint: 'apply::before-rollback-merge',
    execute: execRollbackMerge,
  },
  'compact-log': { epoch: epochRule('', ''), failpoint: 'apply::before-compact-log', execute: execCompactLog },
  'compute-hash': { epoch: epochRule('', ''), failpoint: 'apply::before-compute-hash', execute: execComputeHash },
  'verify-hash': { epoch: epochRule('', ''), failpoint: 'apply::before-verify-hash', execute: execVerifyHash },
  'set-maintenance': {
    epoch: epochRule('vc', 'v'),
    failpoint: 'apply::before-set-maintenance',
    execute: execSetMaintenance,
  },
  'set-versioning': {
    epoch: epochRule('vc', 'v'),
    failpoint: 'apply::before-set-versioning',
    execute: execSetVersioning,
  },
  'set-safe-points': {
    epoch: epochRule('v', ''),
    failpoint: 'apply::before-set-safe-points',
    execute: execSetSafePoints,
  },
  'set-capture': { epoch: epochRule('v', ''), failpoint: 'apply::before-set-capture', execute: execSetCapture },
  'drop-history': { epoch: epochRule('v', ''), failpoint: 'apply::before-drop-history', execute: execDropHistory },
  'change-peer': {
    epoch: epochRule('c', 'c'),
    failpoint: 'apply::before-change-peer',
    execute: ({ ctx, region }) => ctx.abort(`a conf change of region ${region.id} came in a normal entry`),
  },
};

export const epochChecks = (type: AdminType): EpochChecks => ADMIN_COMMANDS[type].epoch;

export const failpointOf = (type: AdminType): FailpointName => ADMIN_COMMANDS[type].failpoint;

/** Executes an admin command whose epoch has been checked. */
export function* execAdmin<Type extends AdminType>(
  input: AdminInput,
  command: CommandOf<Type> & { readonly type: Type },
): Applying<AdminResult> {
  const row: Row<Type> = ADMIN_COMMANDS[command.type];
  const execution = row.execute(input, command);
  return checked(command.type, input, 'type' in execution ? execution : yield* execution);
}

/** A membership change is not in a normal entry. It arrives together with the change for the Raft core. */
export const execConfChange = (
  input: AdminInput,
  command: CommandOf<'change-peer'>,
  confChange: ConfChangeV2,
): AdminResult => checked('change-peer', input, execChangePeer(input, command, confChange));

function checked(type: AdminType, input: AdminInput, execution: AdminResult): AdminResult {
  if (execution.type === 'applied') {
    assertEpochMoved(type, input.region, execution.region);
  }
  return execution;
}

/**
 * Compares the epoch a command was proposed with to the region's current one; equality of every checked counter is
 * required. Undefined means the command may run. Deterministic: it depends only on the log.
 */
export function checkEpochAtApply(command: RaftCommand, region: Region): RegionError | undefined {
  const checks = command.type === 'write' ? DATA_CHECKS : epochChecks(command.command.type);
  const { epoch } = command;
  const matches =
    (!checks.checksVersion || epoch.version === region.epoch.version) &&
    (!checks.checksConfVer || epoch.confVer === region.epoch.confVer);
  return matches ? undefined : epochNotMatch([region]);
}

/** Asserts that a command moved exactly the counters of its row, and only forward. */
export function assertEpochMoved(type: AdminType, before: Region, after: Region): void {
  const { changesVersion, changesConfVer } = epochChecks(type);
  const version = after.epoch.version - before.epoch.version;
  const confVer = after.epoch.confVer - before.epoch.confVer;
  assert(
    after.id === before.id &&
      (changesVersion ? version > 0 : version === 0) &&
      (changesConfVer ? confVer > 0 : confVer === 0),
    'an admin command moved the epoch against its rule',
    { type, region: before.id, version, confVer },
  );
}
