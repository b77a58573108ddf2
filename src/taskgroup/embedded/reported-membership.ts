/**
 * A membership that is kept elsewhere, told to the placement service as well: lists, metrics and the guard of a reset then
 * know who runs without asking a broker. The protocol itself never depends on these reports.
 */
import type { GroupCalls, GroupMember } from '../../meta/task-group.ts';
import type { Membership } from '../membership.ts';
import { isRefusal } from '../run/patience.ts';

export const reportedMembership = (membership: Membership, calls: GroupCalls): Membership => ({
  join: (options) => {
    const { taskID: taskId, sessionTimeoutMs, onEvent } = options;
    let unreported: { readonly generation: number; readonly members: GroupMember[] } | undefined;
    let reporting: Promise<void> | undefined;
    let isOver = false;

    async function report(): Promise<void> {
      try {
        await calls.heartbeat({ taskId, generation: 0, isRejoining: false, waitMs: 0 });
        const news = unreported;
        if (news !== undefined) {
          await calls.report(news);
          unreported = unreported === news ? undefined : unreported;
        }
      } catch (error) {
        // Everything else is tried again with the next heartbeat.
        if (isRefusal(error) && !isOver) {
          isOver = true;
          onEvent({ type: 'failed', error });
        }
      }
    }

    const session = membership.join({
      ...options,
      onEvent: (event) => {
        if (isOver) {
          return;
        }
        isOver = event.type === 'expired' || event.type === 'failed';
        if (event.type === 'joined' && event.members.length > 0) {
          const members = event.members
            .map(({ memberId, taskID }) => ({ memberId, taskId: taskID, sessionTimeoutMs }))
            .toSorted((a, b) => Number(b.taskId === taskId) - Number(a.taskId === taskId));
          unreported = { generation: event.generation, members };
        }
        if (!isOver) {
          reporting ??= report().finally(() => {
            reporting = undefined;
          });
        }
        onEvent(event);
      },
    });
    return {
      evict: (memberId, generation) => session.evict(memberId, generation),
      leave: async () => {
        isOver = true;
        await Promise.all([session.leave(), reporting]);
        await calls.leave({ member: taskId, generation: 0 }).catch(() => undefined);
      },
    };
  },
});
