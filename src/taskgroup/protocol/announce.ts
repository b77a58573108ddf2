/** The messages of a task: its own state, and those of the others as it has read them. */
import { isoTime } from '../../base/iso-time.ts';
import type { MessageType, TaskState } from './message.ts';
import type { Task, Turn } from './task-state.ts';

/** Without a prototype: any text is a safe key, and the engine makes no hidden class for each set of tokens. */
function sectionOf<T>(entries: ReadonlyMap<string, T>): Record<string, T> {
  const section = Object.create(null) as Record<string, T>;
  for (const [token, entry] of entries) {
    section[token] = entry;
  }
  return section;
}

/** The state of every known task, with the own as it is now. */
export function allStates(task: Task): Map<string, TaskState> {
  const { taskID, seq, memberId, generation } = task;
  const [data, share] = [sectionOf(task.data), sectionOf(task.share)];
  return new Map(task.cim.states).set(taskID, {
    taskID,
    stateTimestamp: isoTime(task.stampMs),
    data,
    share,
    seq,
    memberId,
    generation,
  });
}

/** @param epoch for a full message: the tasks that it lists */
export function announce(
  turn: Turn,
  type: MessageType,
  epoch?: { readonly syncEpoch: string; readonly members: readonly string[] },
): void {
  const { task } = turn;
  task.seq++;
  // Readers that order states by time must not lose the second change of a millisecond.
  task.stampMs = Math.max(task.stampMs + 1, Math.floor(turn.wallMs));
  task.sentMs = turn.nowMs;
  const states = allStates(task);
  turn.effects.push({
    type: 'send',
    message: {
      syncEpoch: epoch?.syncEpoch ?? task.cim.syncEpoch,
      taskID: task.taskID,
      messageTimestamp: isoTime(task.stampMs),
      connectorState: epoch?.members.flatMap((taskID) => states.get(taskID) ?? []) ?? [...states.values()],
      type,
      generation: task.generation,
      epochOffset: String(task.cim.epochOffset),
    },
  });
}
