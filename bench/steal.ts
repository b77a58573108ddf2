/** How much of its CPU time a virtual machine did not get from its host. Linux only. */
import { existsSync, readFileSync } from 'node:fs';

const STAT = '/proc/stat';
/** Of the columns of its first line; those behind count the time of guests once more. */
const STEAL_AT = 7;

const times = (): number[] =>
  existsSync(STAT) ? (readFileSync(STAT, 'latin1').match(/\d+/g) ?? []).slice(0, STEAL_AT + 1).map(Number) : [];

/** @returns what tells the share since this call, as the end of a sentence; nothing below one percent */
export function watchSteal(): () => string {
  const before = times();
  return () => {
    const since = times().map((time, i) => time - (before[i] ?? 0));
    const percent = Math.round((100 * (since[STEAL_AT] ?? 0)) / since.reduce((sum, time) => sum + time, 1));
    return percent === 0 ? '' : `; the host withheld ${percent} % of the CPU time`;
  };
}
