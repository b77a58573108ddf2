/**
 * Decides whether a user may run a task group. A grant is only a name: the group, its stream and the user's rights can all change
 * afterwards. PD therefore asks again at every call, and no such change has to be refused for the sake of a grant.
 */
import { rangeCovers } from '../../base/key-range.ts';
import type { AccessEntry } from '../../meta/access.ts';
import { prefixRanges } from '../../meta/prefix-ranges.ts';
import { type StreamSet, streamNamed } from '../stream/stream.ts';
import type { TaskGroupState } from './state.ts';

export interface GrantView {
  readonly taskGroups: Pick<TaskGroupState, 'groups'>;
  readonly streams: StreamSet;
}

export interface GrantObstacle {
  readonly type: 'not-granted' | 'no-group' | 'no-stream' | 'outside-rights';
  readonly reason: string;
}

/** Returns why the user cannot run the group, or undefined if it can. It reveals nothing about a group that is not granted. */
export function grantObstacle(
  { taskGroups, streams }: GrantView,
  user: AccessEntry | undefined,
  group: string,
): GrantObstacle | undefined {
  if (user?.groups.includes(group) !== true) {
    return { type: 'not-granted', reason: 'it is not granted' };
  }
  const streamName = taskGroups.groups.get(group)?.head.stream;
  if (streamName === undefined) {
    return { type: 'no-group', reason: 'it does not exist, and only an administrator can create it' };
  }
  const stream = streamNamed(streams, streamName);
  if (stream === undefined) {
    return { type: 'no-stream', reason: `its stream ${streamName} does not exist` };
  }
  return prefixRanges([...user.read, ...user.write]).some((readable) => rangeCovers(readable, stream.range))
    ? undefined
    : { type: 'outside-rights', reason: `its stream ${streamName} has keys that the user may not read` };
}

/** Returns the granted groups that the user cannot run at the moment. */
export const suspendedGroups = (
  view: GrantView,
  user: AccessEntry,
): readonly (GrantObstacle & { readonly group: string })[] =>
  user.groups.flatMap((group) => {
    const obstacle = grantObstacle(view, user, group);
    return obstacle === undefined ? [] : { group, ...obstacle };
  });
