/** What a group on Kafka keeps beside its checkpoints, because Kafka and the cluster can each outlive the other's memory. */
import { AppError } from '../../base/app-error.ts';
import type { CheckpointStore } from '../checkpoint-store.ts';
import type { Member } from '../membership.ts';

const START_KEY = 'kafka/start';
const GENERATION_KEY = 'kafka/generation';

export interface LogStart {
  readonly topicId: string;
  readonly offset: number;
}

interface GenerationRecord {
  readonly generation: number;
  readonly members: readonly Member[];
}

async function swap(checkpoints: CheckpointStore, key: string, expect: number, value: object): Promise<void> {
  const [version] = await checkpoints.write([[{ key, expect, value: JSON.stringify(value) }]]);
  if (version === 0) {
    throw new AppError('Unavailable', `another task changed ${key} concurrently`, { retry: 'backoff' });
  }
}

/**
 * Where the messages of this group begin: at the `end` that its first task found. What lies before is from an earlier group
 * of the same name, whose epochs would outrank the new ones.
 */
export async function settleLogStart(checkpoints: CheckpointStore, end: LogStart): Promise<LogStart> {
  const [entry] = await checkpoints.read([START_KEY]);
  if (entry !== undefined) {
    return JSON.parse(entry.value) as LogStart;
  }
  await swap(checkpoints, START_KEY, 0, end);
  return end;
}

/** The number of a new generation, and who is no longer in it. Kafka's own number starts again when a group was empty for some minutes. */
export async function nextGeneration(
  checkpoints: CheckpointStore,
  members: readonly Member[],
): Promise<{ readonly generation: number; readonly lost: readonly Member[] }> {
  const [entry] = await checkpoints.read([GENERATION_KEY]);
  const last: GenerationRecord =
    entry === undefined ? { generation: 0, members: [] } : (JSON.parse(entry.value) as GenerationRecord);
  const generation = last.generation + 1;
  await swap(checkpoints, GENERATION_KEY, entry?.version ?? 0, { generation, members });
  return { generation, lost: last.members.filter(({ taskID }) => !members.some((member) => member.taskID === taskID)) };
}
