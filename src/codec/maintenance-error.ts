/**
 * The text with which a store refuses a request because of maintenance. TiKV's protocol has no field for it, so the text is
 * the form in which it travels: a stable word first, then particulars that our own client reads back.
 */
import { regionId } from '../base/ids.ts';
import { isoTime } from '../base/iso-time.ts';
import type { MaintenanceCode, RegionError } from './region-error.ts';

type MaintenanceError = Extract<RegionError, { type: 'maintenance' }>;

const WORDS: Readonly<Record<MaintenanceCode, string>> = {
  MaintenancePaused: 'is paused',
  MaintenanceDraining: 'is being drained and stores nothing more',
  MaintenanceUnavailable: 'is unavailable',
  StorageError: 'cannot use its storage here',
};

/** @param isForWire whether a client will parse the text, which needs the times as numbers */
export function formatMaintenanceError(error: MaintenanceError, isForWire: boolean): string {
  const { code, regionId: id, sinceMs, resumeAtMs, by, reason } = error;
  const time = isForWire ? String : isoTime;
  const until = resumeAtMs === 0 ? '' : `, until ${time(resumeAtMs)}`;
  const times = sinceMs === 0 ? '' : ` [since ${time(sinceMs)}${until}${isForWire ? ' in Unix ms' : ''}]`;
  const who = by === '' ? '' : ` (${by.replaceAll(/[()]/g, '')})`;
  return `${code}; region ${id} ${WORDS[code]}${times}${who}${reason === '' ? '' : `: ${reason}`}`;
}

const FORM = new RegExp(
  `^(${Object.keys(WORDS).join('|')}); region (\\d{1,15}) (?:${Object.values(WORDS).join('|')})` +
    '(?: \\[since (\\d{1,15})(?:, until (\\d{1,15}))? in Unix ms\\])?(?: \\(([^()]*)\\))?(?:: ([^]*))?$',
);

/** Undefined for any other text. */
export function parseMaintenanceError(text: string, access: 'read' | 'write'): MaintenanceError | undefined {
  const found = FORM.exec(text);
  return found === null
    ? undefined
    : {
        type: 'maintenance',
        code: found[1] as MaintenanceCode,
        regionId: regionId(Number(found[2])),
        access,
        sinceMs: Number(found[3] ?? 0),
        resumeAtMs: Number(found[4] ?? 0),
        by: found[5] ?? '',
        reason: found[6] ?? '',
      };
}
