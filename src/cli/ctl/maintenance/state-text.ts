/** The state of a region in words and as fields: what clients may do with it, who wants it so, and how far it drained. */
import { formatNumberOf } from '../../../base/units.ts';
import type { RegionDetails, RegionMaintenance } from '../../../client/admin/admin-wire.ts';
import { formatCount } from '../../text-form.ts';

const timeText = (unixMs: number): string => new Date(unixMs).toISOString();

export const modeOf = ({ maintenance }: RegionDetails): RegionMaintenance['mode'] => maintenance?.mode ?? 'available';

/** Whether there is anything to know. */
export const isPlainState = (region: RegionDetails): boolean =>
  modeOf(region) === 'available' && region.maintenance?.lock === undefined;

/** Keys left, and the share that is gone since it began; empty for a region that does not drain. */
export function drainText(region: RegionDetails): string {
  const next = region.maintenance?.afterDrain;
  return `${keysText(region)}${next === undefined ? '' : `, then ${next}`}`;
}

function keysText({ maintenance, keys }: RegionDetails): string {
  if (maintenance?.draining !== true) {
    return '';
  }
  if (maintenance.drained) {
    return 'no key left';
  }
  const { keysAtStart } = maintenance;
  return keysAtStart === undefined || keysAtStart < keys
    ? `${formatNumberOf(keys, 'key')} left`
    : `${formatCount(keys)} of ${formatCount(keysAtStart)} keys left (${percentGone(keys, keysAtStart)} % done)`;
}

/** Not 100 before the last key is gone. */
export const percentGone = (left: number, atStart: number): number =>
  atStart === 0 ? 0 : Math.min(99, Math.max(0, Math.floor((100 * (atStart - left)) / atStart)));

/** Who wants it so, until when and why. */
export function stateText(region: RegionDetails): string {
  const { maintenance } = region;
  if (maintenance === undefined || isPlainState(region)) {
    return 'available';
  }
  const { mode, by, untilUnixMs, reason, lock } = maintenance;
  const until = untilUnixMs === undefined ? '' : ` until ${timeText(untilUnixMs)}`;
  const drain = drainText(region);
  return `${mode}${lock === undefined ? '' : `, locked (${lock.kind})`}${by === '' ? '' : ` by ${by}`}${until}${reason === '' ? '' : `: ${reason}`}${drain === '' ? '' : `; ${drain}`}`;
}

/** Field names are API. */
export function stateObject({ maintenance, keys }: RegionDetails): Record<string, unknown> | null {
  return maintenance === undefined
    ? null
    : {
        state: maintenance.mode,
        version: maintenance.version,
        since: timeText(maintenance.sinceUnixMs),
        until: maintenance.untilUnixMs === undefined ? null : timeText(maintenance.untilUnixMs),
        by: maintenance.by,
        reason: maintenance.reason,
        lock: maintenance.lock ?? null,
        drain: maintenance.draining
          ? {
              keysLeft: maintenance.drained ? 0 : keys,
              keysAtStart: maintenance.keysAtStart ?? null,
              drained: maintenance.drained,
              after: maintenance.afterDrain ?? null,
            }
          : null,
      };
}
