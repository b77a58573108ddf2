/** A task acknowledges the changes that its pattern does not match, so a group must have only one pattern. */
import type { GroupCalls } from '../../meta/task-group.ts';
import { RefusedError } from '../core/errors.ts';
import type { GroupSummary } from './options.ts';

const PATTERN_KEY = 'pattern';

/**
 * Stores the pattern of a group's first task that has one, and refuses every other.
 * @param known the group as it was before this call, unless it is new
 */
export async function requirePattern(
  calls: GroupCalls,
  name: string,
  known: GroupSummary | undefined,
  pattern: string,
): Promise<void> {
  // A task stores its pattern before it joins, so members without a stored one expect all changes.
  if (known === undefined || known.members.length === 0) {
    await calls.writeCheckpoints({ transactions: [{ changes: [{ key: PATTERN_KEY, expect: 0, value: pattern }] }] });
  }
  const [stored] = (await calls.readCheckpoints({ keys: [PATTERN_KEY] })).entries;
  if (stored?.value !== pattern) {
    const what = stored === undefined ? 'running tasks without a pattern' : 'another pattern';
    throw new RefusedError('GroupDiffers', `group ${name} has ${what}, whose changes this task would skip`, {
      hint: 'give each pattern its own group',
    });
  }
}
