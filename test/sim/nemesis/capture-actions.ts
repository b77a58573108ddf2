/** Somebody wants the changes of a region recorded, whether or not anybody watches it. */
import { utf8 } from '../../../src/base/bytes.ts';
import { keyName } from '../case.ts';
import { WALL_START_MS } from '../sim-clock.ts';
import type { Action } from './faults.ts';
import { pick, type ScriptedHost } from './host.ts';

/** False if the action is of another kind. */
export function actCapture(host: ScriptedHost, { kind, a, b }: Action): boolean {
  const { history } = host.config;
  const region = pick(host.cluster.ledRegions(), a);
  if (kind === 'capture' && region !== undefined && history !== undefined) {
    const { retentionMs, forMs } = history;
    const untilMs = forMs === 0 ? 0 : Math.floor(WALL_START_MS + host.cluster.scheduler.nowMs) + forMs;
    const wish = { keepsPrevious: b % 4 === 0, retentionMs, untilMs };
    // Most requests are for a few keys, because a region that records all of them never returns to ranges.
    const first = b % host.config.keys;
    const range = { start: utf8(keyName(first)), end: utf8(keyName(first + 1 + (a % 3))) };
    host.fire(region.id, { type: 'capture', wish, ...(b % 5 !== 0 && { range }) }, 'capture');
  }
  return kind === 'capture';
}
