/** One task of a group, from preparing its sink to closing it. When it is fenced it joins again under a new id. */
import { findStream } from './origin.ts';
import type { PartitionState } from './protocol/message.ts';
import { hasEnded, newTask, type Task } from './protocol/task-state.ts';
import { failureOf, storeTaskFailure } from './run/failures.ts';
import { STOPPED, settlesWithin } from './run/patience.ts';
import { awaitSink } from './run/readiness.ts';
import { SkipCounter } from './run/skip-counter.ts';
import { TaskLoop, type TaskSeams } from './run/task-loop.ts';
import { drawUuid } from './run/uuid.ts';
import { groupSettings } from './settings.ts';
import type { RunningTask, TaskOptions, TaskStatus } from './task-options.ts';

/** At the start only: a task that has been a member outlasts any outage. */
const SYNC_LIMIT_MS = 60_000;
/** How long a task delays its exit to store why it has failed, or what it has skipped. */
const STORE_FAILURE_MS = 2_000;

function statusOf(task: Task): TaskStatus {
  const { taskID, phase, generation, leadership, data } = task;
  const tokens = (...states: PartitionState[]): string[] =>
    hasEnded(task) ? [] : [...data].filter(([, { state }]) => states.includes(state)).map(([token]) => token);
  return {
    taskID,
    phase,
    generation,
    isLeader: leadership !== undefined && !hasEnded(task),
    reading: tokens('RUNNING', 'RELEASING'),
    failed: tokens('FAILED'),
  };
}

/** @throws AppError `InvalidArgument` for settings that cannot work */
export function runTask(options: TaskOptions, seams?: TaskSeams): RunningTask {
  const { env, group, ordinal = 1, onStatus } = options;
  const settings = groupSettings(options.settings);
  const fresh = (): Task => newTask(`${group}-${ordinal}-${drawUuid(env.rng)}`, settings);
  const active = Promise.withResolvers<void>();
  let task = fresh();
  let loop: TaskLoop | undefined;
  const stopping = new AbortController();
  const { signal } = stopping;
  let told = '';

  const afterStep = (): void => {
    if (task.phase === 'ACTIVE') {
      active.resolve();
    }
    if (onStatus !== undefined) {
      const status = statusOf(task);
      const text = JSON.stringify(status);
      if (text !== told) {
        told = text;
        onStatus(status);
      }
    }
  };

  const live = async (): Promise<void> => {
    const info = await findStream(options);
    const skipped = new SkipCounter(options.backend.checkpoints);
    const sink = await options.openSink(task.taskID, (refusal) =>
      skipped.add(failureOf('sink', task.taskID, refusal, env.clock.wallMs())),
    );
    try {
      for (let syncLimitMs = SYNC_LIMIT_MS; !signal.aborted; syncLimitMs = Number.POSITIVE_INFINITY) {
        if (hasEnded(task)) {
          env.log.warn({ taskID: task.taskID }, 'this task is no longer a member of its group; rejoining');
          task = fresh();
        }
        await awaitSink(sink, { ...options, info, taskID: task.taskID, signal });
        if (signal.aborted) {
          return;
        }
        loop = new TaskLoop(task, { ...options, info, sink, seams, syncLimitMs, afterStep });
        await loop.run();
      }
    } finally {
      await sink.close();
      if (skipped.storing !== undefined) {
        await settlesWithin(env.clock, STORE_FAILURE_MS, skipped.storing);
      }
    }
  };

  const done = live().catch(async (error: unknown) => {
    if (!signal.aborted) {
      const storing = storeTaskFailure(options.backend.checkpoints, task.taskID, error, env.clock.wallMs());
      await settlesWithin(env.clock, STORE_FAILURE_MS, storing);
    }
    throw error;
  });
  const ready = Promise.race([active.promise, done]);
  // A caller may look at either of the two.
  ready.catch(() => undefined);
  return {
    ready,
    done,
    status: () => statusOf(task),
    stop: () => {
      stopping.abort(STOPPED);
      loop?.stop();
      return done.catch(() => undefined);
    },
  };
}
