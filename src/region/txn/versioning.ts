/** Executes SetVersioning and SetSafePoints, which change only the region's descriptor. */
import type { AdminCommand, VersioningChange } from '../../codec/command.ts';
import type { Region } from '../../meta/region.ts';
import { laterTs } from '../../meta/timestamp.ts';
import {
  isWoundDown,
  jointReader,
  type SafePoints,
  type Versioning,
  withFewestSegments,
} from '../../meta/versioning.ts';
import { putNormal } from '../../storage/region-records.ts';
import { type AdminResult, type AdminInput, applied } from '../apply/admin-execution.ts';
import { putRedirect } from '../redirect/records.ts';

const advanced = (versioning: Versioning, { safePoint, outcomeSafePoint }: SafePoints): Versioning =>
  withFewestSegments({
    ...versioning,
    safePoint: laterTs(versioning.safePoint, safePoint),
    outcomeSafePoint: laterTs(versioning.outcomeSafePoint, outcomeSafePoint),
  });

function changed({ range, versioning }: Region, change: VersioningChange): Versioning | undefined {
  const withoutOldValues = [{ start: range.start, sinceTs: 0n }];
  const before: Versioning = versioning ?? { segments: withoutOldValues, safePoint: 0n, outcomeSafePoint: 0n };
  switch (change.type) {
    case 'start': {
      const { sinceTs, floorTs } = change;
      const segments = before.segments.map((each) =>
        each.sinceTs === 0n ? { start: each.start, sinceTs, ...(floorTs !== undefined && { floorTs }) } : each,
      );
      const { onlyFor: earlier, ...rest } = before;
      const onlyFor = isWoundDown(before) ? change.onlyFor : jointReader(earlier, change.onlyFor);
      return advanced({ ...rest, segments, ...(onlyFor && { onlyFor }) }, change.safePoints);
    }
    case 'wind-down':
      return { ...before, segments: withoutOldValues };
    case 'stop':
      return undefined;
  }
}

/** The version moves, so a write that was admitted under the old rules and comes later in the log has no effect. */
export function execSetVersioning(
  input: AdminInput,
  { change }: Extract<AdminCommand, { type: 'set-versioning' }>,
): AdminResult {
  const { region: before, batch } = input;
  const { versioning: _, ...rest } = before;
  const versioning = changed(before, change);
  const epoch = { confVer: before.epoch.confVer, version: before.epoch.version + 1 };
  const region: Region = { ...rest, epoch, ...(versioning && { versioning }) };
  putNormal(batch, region);
  putRedirect(batch, before, before.id);
  return applied(input, { region, result: { type: 'set-versioning', region } });
}

export function execSetSafePoints(
  input: AdminInput,
  { safePoints, isQuick }: Extract<AdminCommand, { type: 'set-safe-points' }>,
): AdminResult {
  const { versioning } = input.region;
  if (versioning === undefined) {
    return applied(input, {});
  }
  const region = { ...input.region, versioning: advanced(versioning, safePoints) };
  putNormal(input.batch, region);
  return applied(input, { region, result: { type: 'set-versioning', region, isQuick } });
}
