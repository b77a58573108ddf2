/** Which regions a command is about: an id, a key, a Partition or a range. */
import type { Option } from 'commander';
import { FULL_RANGE } from '../../../base/key-range.ts';
import type { RegionDetails } from '../../../client/admin/admin-wire.ts';
import { RefusedError } from '../../../client/core/errors.ts';
import type { RegionChoice } from '../../../client/admin/maintenance.ts';
import { flag } from '../../common-options.ts';
import { refuseEmptyBound } from '../../empty-bounds.ts';
import { UsageError } from '../../failure.ts';
import { rangeArgument } from '../../kv/arguments.ts';
import type { Session } from '../../session.ts';
import { parseId, parseKey } from '../../text-form.ts';

export interface ChoiceFlags {
  readonly key?: string;
  readonly partition?: string;
  readonly start?: string;
  readonly end?: string;
  readonly prefix?: string;
}

export const choiceFlags = (): Option[] => [
  flag('--key <key>', 'the region that holds this key'),
  flag('--partition <name>', 'all regions of this Partition'),
  flag('--start <key>', 'all regions starting with the one that holds this key'),
  flag('--end <key>', 'all regions with keys before this one'),
  flag('--prefix <prefix>', 'all regions that hold keys with this prefix'),
];

export const CHOICE_HELP =
  'Select one region by id or key, or several by Partition or range. The change applies to whole regions, including their keys outside the range.';

/** Undefined if nothing is named. @throws UsageError for two ways at once */
export function choiceOf(session: Session, id: string | undefined, flags: ChoiceFlags): RegionChoice | undefined {
  const { key, partition, start, end, prefix } = flags;
  refuseEmptyBound('--prefix', prefix);
  refuseEmptyBound('--end', end);
  const choices = [
    id === undefined ? undefined : (): RegionChoice => ({ regionId: parseId(id, 'region') }),
    key === undefined ? undefined : (): RegionChoice => ({ key: parseKey(key, session.options.inputKeyFormat) }),
    partition === undefined ? undefined : (): RegionChoice => ({ partition }),
    start === undefined && end === undefined && prefix === undefined
      ? undefined
      : (): RegionChoice => ({ range: rangeArgument(session, start, end, prefix) }),
  ].filter((one) => one !== undefined);
  if (choices.length > 1) {
    throw new UsageError('a region id, --key, --partition and a range cannot be used together', 'use only one of them');
  }
  return choices[0]?.();
}

/** @throws UsageError if nothing is named */
export function requiredChoice(session: Session, id: string | undefined, flags: ChoiceFlags): RegionChoice {
  const choice = choiceOf(session, id, flags);
  if (choice === undefined) {
    throw new UsageError(
      'no region was selected',
      'give a region id, --key, --partition, --store, --prefix, or --start and --end',
    );
  }
  return choice;
}

/** For commands whose --store narrows a choice; alone it means all that the store has. */
export const choiceOnStore = (
  session: Session,
  id: string | undefined,
  flags: ChoiceFlags & { readonly store?: string },
): RegionChoice =>
  flags.store === undefined
    ? requiredChoice(session, id, flags)
    : (choiceOf(session, id, flags) ?? { range: FULL_RANGE });

/**
 * In the order of their keys.
 * @param storeId only those with a replica there
 * @throws RefusedError if there is none
 */
export async function chosenRegions(
  session: Session,
  choice: RegionChoice,
  storeId?: number,
): Promise<readonly RegionDetails[]> {
  const found = (await regionsOf(session, choice)).filter(
    ({ peers }) => storeId === undefined || peers.some((peer) => peer.storeId === storeId),
  );
  if (found.length === 0) {
    const where = storeId === undefined ? 'is known' : `has a replica on store ${storeId}`;
    throw new RefusedError('RegionNotFound', `no such region ${where}`, { hint: 'see: braid ctl region list' });
  }
  return found;
}

async function regionsOf(session: Session, choice: RegionChoice): Promise<readonly RegionDetails[]> {
  const admin = await session.admin();
  if ('range' in choice) {
    return (await admin.regions({ ...session.limits(), ...choice.range })).regions;
  }
  if ('partition' in choice) {
    const { documents } = await admin.documents.list({
      ...session.limits(),
      kind: 'Partition',
      name: choice.partition,
    });
    return documents[0]?.regions ?? [];
  }
  return [(await admin.region('key' in choice ? choice : choice.regionId, session.limits())).region];
}
