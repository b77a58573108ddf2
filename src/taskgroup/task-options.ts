/** What a task is started with, and what its starter gets back. */
import type { ChangeSource, StartPoint } from '../changestream/index.ts';
import type { Env } from '../env/env.ts';
import type { GroupBackend } from './backend.ts';
import type { TaskPhase } from './protocol/task-state.ts';
import type { GroupSettings } from './settings.ts';
import type { Sink } from './sink.ts';

export interface TaskStatus {
  /** A task that has lost its session joins again with a new id. */
  readonly taskID: string;
  readonly phase: TaskPhase;
  readonly generation: number;
  readonly isLeader: boolean;
  /** Tokens of the partitions that it reads. */
  readonly reading: readonly string[];
  /** The tokens of the partitions that it cannot read, because their changes were discarded. */
  readonly failed: readonly string[];
}

/** What a group reads. `from` and `initial` count at its first start and at a reset only. */
export interface GroupOrigin {
  readonly source: ChangeSource;
  readonly stream: string;
  readonly from: StartPoint;
  /** Begin with the entries that are there. */
  readonly initial?: boolean;
  /** The cluster time that `from` stands for, if it is known. The lag of a new group counts from it. */
  readonly startMs?: number;
}

export interface TaskOptions extends GroupOrigin {
  /** `rng` makes task ids, so no two tasks may have the same seed. */
  readonly env: Pick<Env, 'clock' | 'rng' | 'log'>;
  readonly group: string;
  /** Its number among the tasks of its process, which is part of its id; default 1. */
  readonly ordinal?: number | undefined;
  readonly backend: GroupBackend;
  /**
   * Called once, with the first task id, before the task joins. The task closes the sink, which calls `onSkipped` for each
   * refused record that it continues without.
   */
  readonly openSink: (taskID: string, onSkipped: (refusal: Error) => void) => Promise<Sink>;
  readonly settings?: Partial<GroupSettings>;
  /** Called when the status has changed. */
  readonly onStatus?: (status: TaskStatus) => void;
}

export interface RunningTask {
  /** Resolves when the task first is part of an epoch, or was stopped. What is written from then on reaches the group. */
  readonly ready: Promise<void>;
  /** Resolves after `stop`; rejects with what ended the task otherwise. */
  readonly done: Promise<void>;
  status(): TaskStatus;
  /** Stores the positions, leaves the group and closes the sink. Failures are told by `done`. */
  stop(): Promise<void>;
}
