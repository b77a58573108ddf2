/** The settings of a group as flags. None has a default of its own: what is left out is the group's to say. */
import type { Option } from 'commander';
import { equalBytes, fromUtf8, utf8 } from '../../base/bytes.ts';
import { keyLabel } from '../../base/readable-key.ts';
import { parseDurationMs } from '../../base/units.ts';
import { ALLOWED_CONFIG, DEFAULT_GROUP_CONFIG, type GroupConfig } from '../../taskgroup/config.ts';
import { choice, count, duration, flag, sizeBytes } from '../common-options.ts';
import { UsageError } from '../failure.ts';
import { parseKey } from '../text-form.ts';

type Name = keyof GroupConfig;

const FLAGS: Readonly<Record<Name, readonly [word: string, meaning: string]>> = {
  sink: ['sink', 'stdout, jsonl:DIRECTORY, kafka://HOST:9092/TOPIC, or the URL of a webhook'],
  format: ['format', 'record format'],
  encoding: ['encoding', 'encoding of keys and values'],
  keyIndex: ['key-index', 'list the delivered keys under this key prefix, and deliver deleted ranges key by key'],
  onRefused: ['on-refused', 'what to do with a record that the sink refuses'],
  deadLetter: ['dead-letter', 'sink for refused records; implies --on-refused dead-letter'],
  skipRecords: ['skip-records', 'refused records to skip, by the ids that their errors show, separated by commas'],
  sessionTimeoutMs: ['session-timeout', 'replace a task that sends no heartbeat for this long'],
  heartbeatMs: ['heartbeat', 'interval between heartbeats'],
  checkpointMs: ['checkpoint-every', 'interval between checkpoints'],
  maxUncommitted: ['max-uncommitted', 'number of changes after which a partition waits for a checkpoint'],
  answerTimeoutMs: ['answer-timeout', 'evict a task that does not answer a rebalance within this time'],
  shareStuckMs: ['offer-timeout', 'evict a task that does not pick an offer within this time'],
  finishedRetentionMs: ['keep-finished', 'minimum time to keep track of a finished partition'],
  syncFullStateMaxBytes: ['full-state-max', 'messages above this size omit the states of other tasks'],
  balance: ['balance', 'whether a rebalance moves running partitions or only new ones'],
  load: ['load', 'what to balance across tasks'],
  onExpired: ['on-expired', 'what to do when history expires before it is read'],
  onMembershipLoss: ['on-membership-loss', 'what to do while the coordinator is unreachable'],
  rebalanceDelayMs: [
    'rebalance-delay',
    'how long the first task waits for others to join; on Kafka the broker decides',
  ],
  maxLagMs: ['max-lag', 'lag above which "ctl check" and the alerts report the group'],
  tasksMin: ['tasks-min', 'minimum number of tasks that "group describe" recommends'],
  tasksMax: ['tasks-max', 'maximum number of tasks that "group describe" recommends'],
  desiredPartitionsPerTask: [
    'partitions-per-task',
    'partitions per task above which "group describe" recommends more tasks',
  ],
};

export const GROUP_NAMES: readonly Name[] = Object.keys(FLAGS) as Name[];
const SHARED_ONLY: readonly Name[] = [
  'keyIndex',
  'rebalanceDelayMs',
  'maxLagMs',
  'tasksMin',
  'tasksMax',
  'desiredPartitionsPerTask',
];
/** What one task may have for itself. */
export const TASK_NAMES: readonly Name[] = GROUP_NAMES.filter((name) => !SHARED_ONLY.includes(name));

export const wordOf = (name: Name): string => FLAGS[name][0];

/** Exact, and as the flag reads it. */
export function settingText(name: Name, value: string | number): string {
  if (!name.endsWith('Ms')) {
    return name === 'keyIndex' ? keyLabel(utf8(String(value))) : String(value);
  }
  return Number(value) % 1_000 === 0 ? `${Number(value) / 1_000}s` : `${value}ms`;
}

/** A group stores its settings as text. An array of strings is valid UTF-8. */
function indexPrefix(text: string): string {
  const prefix = parseKey(text, 'text');
  if (!equalBytes(utf8(fromUtf8(prefix)), prefix)) {
    throw new UsageError('the prefix of --key-index is not valid UTF-8', 'use a text, or an array of strings');
  }
  return fromUtf8(prefix);
}

export function settingFlag(name: Name): Option {
  const [word, meaning] = FLAGS[name];
  const taking = (kind: string, more = ''): Option =>
    flag(
      `--${word} <${kind}>`,
      `${meaning}${more} (default: ${settingText(name, DEFAULT_GROUP_CONFIG[name]) || 'none'})`,
    );
  if (name === 'sink' || name === 'deadLetter') {
    return taking('sink');
  }
  if (name === 'skipRecords' || name === 'keyIndex') {
    return name === 'keyIndex' ? taking('prefix').argParser(indexPrefix) : taking('ids');
  }
  const allowed = ALLOWED_CONFIG[name];
  if (!('least' in allowed)) {
    return taking('word', `: ${allowed.join(', ')}`).argParser(choice(allowed));
  }
  if (name.endsWith('Ms')) {
    return taking('duration').argParser((text) => (parseDurationMs(text) === 0 ? 0 : duration(text)));
  }
  return name.endsWith('Bytes')
    ? taking('size').argParser(sizeBytes)
    : taking('count').argParser(count(allowed.least, allowed.most));
}

/** The settings among parsed flags. */
export const settingsOf = (flags: object): Partial<GroupConfig> =>
  Object.fromEntries(
    GROUP_NAMES.map(
      (name) => [name, (flags as Record<string, unknown>)[settingFlag(name).attributeName()]] as const,
    ).filter(([, value]) => value !== undefined),
  );
