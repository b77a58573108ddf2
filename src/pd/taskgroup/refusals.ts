/** What the coordinator of task groups refuses, and the checks of what tasks send before it enters the log. */
import { AppError } from '../../base/app-error.ts';
import { MIB } from '../../base/units.ts';
import {
  type GroupDefinition,
  NO_CONFIG,
  REBALANCE_DELAY_MAX_MS,
  SESSION_TIMEOUT_MAX_MS,
  SESSION_TIMEOUT_MIN_MS,
  isGroupName,
} from '../../meta/task-group.ts';
import { type Refusal, type RefusalCode, refuse } from '../schedule/verdict.ts';
import { GROUP_LIMITS, type GroupCommand } from './state.ts';

const ID_CHARS_MAX = 512;
const BROKERS_CHARS_MAX = 4_096;
const CONFIG_CHARS_MAX = 8_192;
const MESSAGE_BYTES_MAX: number = MIB;
const WRITE_CHARS_MAX: number = 16 * MIB;

export class GroupRefusedError extends AppError {
  readonly refusal: Refusal;

  constructor(code: RefusalCode, message: string, hint: string) {
    super('Refused', message, { hint, details: { reason: code } });
    this.refusal = refuse(code, message, hint);
  }
}

export const groupNotFound = (name: string): GroupRefusedError =>
  new GroupRefusedError('GroupNotFound', `there is no group ${name}`, 'see "braid group list"');

export const groupChanged = (name: string): GroupRefusedError =>
  new GroupRefusedError(
    'Conflict',
    `a task or another command changed group ${name} concurrently; nothing was done`,
    `see "braid group describe ${name}", then try again`,
  );

export const groupLimit = (): GroupRefusedError =>
  new GroupRefusedError(
    'GroupLimit',
    `a cluster keeps at most ${GROUP_LIMITS.groups} groups of ${GROUP_LIMITS.members} tasks, and ${GROUP_LIMITS.checkpointChars / MIB} MiB of checkpoints`,
    'stop tasks, or remove groups with "braid group drop"',
  );

/** Tasks that disagree about these would read other data, or never meet. @throws GroupRefusedError */
export function requireSameGroup(known: GroupDefinition, stream: string, brokers: string): void {
  const difference =
    known.stream !== stream
      ? `reads stream ${known.stream}, not ${stream}`
      : (known.brokers === '') !== (brokers === '')
        ? `is coordinated through ${known.brokers || 'PD'}`
        : undefined;
  if (difference !== undefined) {
    throw new GroupRefusedError(
      'GroupDiffers',
      `group ${known.name} ${difference}`,
      `start the task like the others of its group, choose another name, or "braid group drop ${known.name} --keep-topics"`,
    );
  }
}

function demand(holds: boolean, rule: string): void {
  if (!holds) {
    throw new GroupRefusedError('InvalidArgument', rule, 'correct it and try again');
  }
}

const demandId = (id: string, what: string): void =>
  demand(id !== '' && id.length <= ID_CHARS_MAX, `${what} must have 1 to ${ID_CHARS_MAX} characters`);

/** The coordinator depends on one of the settings; the others are for clients to check. */
function isConfig(text: string): boolean {
  try {
    const { rebalanceDelayMs: delayMs = 0 } = JSON.parse(text) as { readonly rebalanceDelayMs?: number };
    return text.startsWith('{') && Number.isInteger(delayMs) && delayMs >= 0 && delayMs <= REBALANCE_DELAY_MAX_MS;
  } catch {
    return false;
  }
}

const demandConfig = (text: string): void =>
  demand(
    text.length <= CONFIG_CHARS_MAX && isConfig(text),
    `settings are a JSON object of at most ${CONFIG_CHARS_MAX} characters, with a rebalanceDelayMs of 0 to ${REBALANCE_DELAY_MAX_MS}`,
  );

/** @throws GroupRefusedError */
export function requireValid({ group, change }: GroupCommand): void {
  if (change.type === 'open') {
    demand(
      isGroupName(group.name),
      'the name of a group has 1 to 128 letters, digits, dots, dashes and underscores, and begins with a letter or digit',
    );
    demandId(change.stream, 'the name of a stream');
    demand(change.brokers.length <= BROKERS_CHARS_MAX, `a list of brokers has at most ${BROKERS_CHARS_MAX} characters`);
    demandConfig(change.config ?? NO_CONFIG);
  } else if (change.type === 'configure') {
    [change.before, change.config].forEach(demandConfig);
  } else if (change.type === 'join') {
    demandId(change.taskId, 'a task id');
    demand(
      change.sessionTimeoutMs >= SESSION_TIMEOUT_MIN_MS && change.sessionTimeoutMs <= SESSION_TIMEOUT_MAX_MS,
      `the session timeout must be from ${SESSION_TIMEOUT_MIN_MS} to ${SESSION_TIMEOUT_MAX_MS} ms`,
    );
  } else if (change.type === 'adopt') {
    for (const { memberId, taskId } of change.members) {
      demandId(memberId, 'a member id');
      demandId(taskId, 'a task id');
    }
  } else if (change.type === 'append') {
    demand(change.message.length <= MESSAGE_BYTES_MAX, `a message has at most ${MESSAGE_BYTES_MAX} bytes`);
  } else if (change.type === 'write' || change.type === 'reset') {
    const transactions = change.type === 'write' ? change.transactions : [change.transaction];
    let chars = transactions.length;
    for (const { key, value } of transactions.flatMap(({ changes }) => changes)) {
      demandId(key, 'the key of a checkpoint');
      chars += key.length + (value?.length ?? 0);
    }
    demand(chars <= WRITE_CHARS_MAX, `one write of checkpoints has at most ${WRITE_CHARS_MAX} characters`);
  }
}
