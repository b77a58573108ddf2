/** The field `groups` of a `User` document. */
import type { AccessEntry } from '../../meta/access.ts';
import { isGroupName } from '../../meta/task-group.ts';
import { type GrantView, suspendedGroups } from '../taskgroup/grants.ts';
import { fail, textOf } from './fields.ts';

export function groupNameOf(value: unknown, path: string): string {
  const name = textOf(value, path);
  return isGroupName(name)
    ? name
    : fail(path, 'is not the name of a task group', 'write a name that "braid group list" shows');
}

/**
 * Refuses a new grant whose stream exceeds the user's rights. An existing grant only causes a warning, because it must always be
 * possible to withdraw a right. So does a missing group, because a restore creates groups after documents.
 * @throws DocumentError
 */
export function checkGrants(
  view: GrantView,
  user: AccessEntry,
  before: AccessEntry | undefined,
  warnings: string[],
): void {
  for (const { group, type, reason } of suspendedGroups(view, user)) {
    if (type === 'outside-rights' && before?.groups.includes(group) !== true) {
      fail(
        'spec.groups',
        `cannot have the group ${group}: ${reason}`,
        'also grant read on the prefix of the stream; "braid stream list" shows it',
      );
    }
    warnings.push(`the user cannot run the group ${group}: ${reason}`);
  }
}
