/** The calls of a task to the coordinator of its group, wherever the placement service leads at the moment. */
import type { GroupCalls, GroupDefinition, GroupRef } from '../../meta/task-group.ts';
import type { ReplyOf, RequestOf, UnaryMethod } from '../../rpc/method.ts';
import { taskGroupMethods as methods } from '../../rpc/services/task-groups.ts';
import type { ClientCore } from '../core/client-core.ts';
import { PD_TRY_TIMEOUT_MS } from '../core/defaults.ts';
import { refusedError } from '../core/errors.ts';

/** A write that is not sent again gets more time than one try. */
const WRITE_TIMEOUT_MS = 5_000;

const headerOf = ({ pd, options }: ClientCore): RequestOf<typeof methods.open>['header'] => ({
  clusterId: String(pd.clusterId),
  actor: options.name,
  reason: '',
});

async function ask<Request, Reply extends ReplyOf<typeof methods.join>>(
  core: ClientCore,
  method: UnaryMethod<Request, Reply>,
  request: NoInfer<Request>,
  how: { readonly waitMs?: number; readonly once?: boolean; readonly signal?: AbortSignal | undefined } = {},
): Promise<Reply> {
  const { waitMs = 0, once = false, signal } = how;
  core.requireOpen(method.path, signal);
  const reply = await core.pd.call(
    method,
    { ...request, header: headerOf(core) },
    {
      timeoutMs: waitMs + core.options.timeoutMs,
      tryTimeoutMs: waitMs + (once ? WRITE_TIMEOUT_MS : PD_TRY_TIMEOUT_MS),
      once,
      isLongPoll: waitMs > 0,
      isKeepAlive: method.path === methods.heartbeat.path,
      signal,
    },
  );
  if (reply.refusal !== undefined) {
    throw refusedError(reply.refusal);
  }
  return reply;
}

/** Creates the group unless it exists. @throws RefusedError if it exists with another stream or backend */
export async function openGroup(core: ClientCore, wish: Omit<GroupDefinition, 'createdMs'>): Promise<GroupDefinition> {
  return { ...wish, createdMs: (await ask(core, methods.open, wish)).createdMs };
}

/** @param reading aborts every read. A task has no such signal, because it still reads while it stops. */
export const coordinatorCalls = (core: ClientCore, group: GroupRef, reading?: AbortSignal): GroupCalls => ({
  join: (request) => ask(core, methods.join, { ...request, group }),
  heartbeat: (request, signal) =>
    ask(core, methods.heartbeat, { ...request, group }, { waitMs: request.waitMs, signal }),
  leave: (request) => ask(core, methods.leave, { ...request, group }),
  report: (request) => ask(core, methods.report, { ...request, group }),
  append: (request) => ask(core, methods.append, { ...request, group }, { once: true }),
  read: (request, signal = reading) =>
    ask(core, methods.read, { ...request, group }, { waitMs: request.waitMs, signal }),
  truncate: (request) => ask(core, methods.truncate, { ...request, group }),
  readCheckpoints: (request) => ask(core, methods.readCheckpoints, { ...request, group }, { signal: reading }),
  // Sent again, a write that took effect would be answered as one that lost.
  writeCheckpoints: (request) => ask(core, methods.writeCheckpoints, { ...request, group }, { once: true }),
});
