/** braid.groups.v1.TaskGroups: hands calls to the coordinators, and answers only as the leader. */
import { EMPTY_BYTES } from '../../base/bytes.ts';
import type { ServerCall } from '../../env/net.ts';
import type { RequestHeader } from '../../gen/braid/admin/v1/admin.ts';
import type { GroupRef } from '../../meta/task-group.ts';
import type { Author } from '../../pd/cluster/events.ts';
import type { GroupCoordinator } from '../../pd/taskgroup/coordinator.ts';
import { GroupRefusedError } from '../../pd/taskgroup/refusals.ts';
import type { RequestOf, UnaryMethod } from '../../rpc/method.ts';
import { taskGroupMethods as methods } from '../../rpc/services/task-groups.ts';
import { refusalToWire } from './admin-wire.ts';
import { authorOf } from './author.ts';
import type { LeaderServiceBuilder, ServiceContext } from './context.ts';
import { groupsOfUser, requireGroup } from './group-rights.ts';
import { groupSummaries, lagTimeOf, summaryOf } from './group-summary.ts';

interface Headed {
  readonly header?: RequestHeader | undefined;
  readonly group?: GroupRef | undefined;
  /** The group of a request that has no reference to one yet. */
  readonly name?: string | undefined;
}

const refOf = ({ group }: Headed): GroupRef => group ?? { name: '', createdMs: 0 };
const nothing = (): object => ({});

export function addTaskGroupService(builder: LeaderServiceBuilder, context: ServiceContext): void {
  const { node } = context;
  const groups = node.taskGroups;
  const of = (request: Headed): GroupCoordinator => groups.of(refOf(request));

  function serve<Request extends Headed, Reply>(
    method: UnaryMethod<Request, Reply>,
    answer: (request: Request, author: Author, call: ServerCall) => NoInfer<Reply> | Promise<NoInfer<Reply>>,
  ): void {
    builder.checked(method, async (request, call) => {
      if (method.path !== methods.list.path || request.name !== undefined) {
        requireGroup(node, call, request.name ?? refOf(request).name);
      }
      try {
        return await answer(request, authorOf(request.header, call), call);
      } catch (error) {
        if (error instanceof GroupRefusedError) {
          return { ...method.reply.decode(EMPTY_BYTES), refusal: refusalToWire(error.refusal) };
        }
        throw error;
      }
    });
  }

  /** Waits for a reply that is held back. The leadership or the right of the caller may be lost in the meantime. */
  async function held<Reply>(
    request: Headed,
    call: ServerCall,
    wait: (signal: AbortSignal) => Promise<Reply>,
  ): Promise<Reply> {
    const reply = await context.longPoll(call, wait);
    node.requireLead();
    requireGroup(node, call, refOf(request).name);
    return reply;
  }

  /** The commands of administrators connect to the stored brokers, so a user's task may use other addresses, but not store them. */
  function withStoredBrokers(request: RequestOf<typeof methods.open>): typeof request {
    const { brokers } = groups.named(request.name).group.head;
    return brokers === '' || request.brokers === '' ? request : { ...request, brokers };
  }

  async function open(request: RequestOf<typeof methods.open>, author: Author, config?: string): Promise<GroupRef> {
    return (await groups.open(request, author, config)).ref;
  }

  serve(methods.open, (request, author, call) =>
    open(call.role === 'user' ? withStoredBrokers(request) : request, author),
  );
  serve(methods.join, (request) => of(request).join(request).then(nothing));
  serve(methods.heartbeat, (request, _, call) =>
    held(request, call, (signal) => of(request).heartbeat(request, signal)),
  );
  serve(methods.leave, (request) => of(request).leave(request).then(nothing));
  serve(methods.report, (request) => of(request).report(request).then(nothing));
  serve(methods.append, (request) => of(request).append(request));
  serve(methods.read, (request, _, call) => held(request, call, (signal) => of(request).read(request, signal)));
  serve(methods.truncate, (request) => of(request).truncate(request).then(nothing));
  serve(methods.readCheckpoints, (request) => of(request).readCheckpoints(request));
  serve(methods.writeCheckpoints, (request) => of(request).writeCheckpoints(request));
  serve(methods.list, ({ name }, _, call) => {
    const nowMs = lagTimeOf(node);
    const names = name === undefined ? (call.role === 'user' ? groupsOfUser(node, call) : undefined) : [name];
    const found = names?.map((one) => summaryOf(node, groups.named(one), nowMs)) ?? groupSummaries(node);
    return { groups: found, nowMs };
  });
  serve(methods.evict, (request, author) => groups.evict(refOf(request), request.member, author).then(nothing));
  serve(methods.create, (request, author) => open(request, author, request.config));
  serve(methods.configure, (request, author) => groups.configure(refOf(request), request, author).then(nothing));
  serve(methods.reset, (request, author) => groups.reset(refOf(request), request, author).then(nothing));
  serve(methods.drop, (request, author) => groups.drop(refOf(request), author).then(nothing));
}
