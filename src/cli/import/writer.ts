/** Where the rows of an import go: into the cluster, or in a dry run to the screen. */
import { resultsOf } from '../../client/kv/batch.ts';
import type { Braid } from '../../client/kv/kv.ts';
import type { RegionData } from '../../client/kv/region-data.ts';
import type { Session } from '../session.ts';
import type { RowOutcome, WriteRows } from './loader.ts';
import type { Row } from './row-mapper.ts';
import { ENTRIES_SHOWN_MAX, entryLine } from './summary.ts';

const FIRST_KEY: Uint8Array = Uint8Array.of(0);

/** What decides in the cluster when a row is over. */
export interface ClusterTime {
  /** Never ahead, so that nothing is over too early. */
  readonly now: () => number;
  /** Stores rows with their expiry times. It is undefined if the cluster was not asked for its time. */
  readonly entries: RegionData | undefined;
}

export const LOCAL_TIME: ClusterTime = { now: () => Date.now(), entries: undefined };

/** The cluster's idea of the time: a clock of this machine that is wrong must not shorten the life of rows. */
export async function clusterTime(session: Session): Promise<ClusterTime> {
  const admin = await session.admin();
  const part = await admin
    .regionData(session.limits())
    .read({ start: FIRST_KEY, end: Uint8Array.of(1) }, { keysOnly: true });
  part.close();
  const aheadMs = part.nowMs === undefined ? 0 : part.nowMs - Date.now();
  // Without the signal of Ctrl-C: what was sent is waited for, to say how many rows are stored.
  const entries = admin.regionData({ timeoutMs: session.options.timeout });
  return { now: () => Date.now() + aheadMs, entries };
}

export function writerTo(db: Braid, session: Session, { now, entries }: ClusterTime): WriteRows {
  return async (rows) => {
    const nowMs = now();
    const isOver = ({ expireAtMs }: Row): boolean => expireAtMs !== undefined && expireAtMs <= nowMs;
    const live = rows.filter((row) => !isOver(row));
    const put = ({ key, value, expireAtMs }: Row) => ({
      type: 'put' as const,
      key,
      value,
      ...(expireAtMs === undefined ? {} : { ttlMs: expireAtMs - nowMs }),
    });
    // The deadline holds for each request, not for the whole file.
    const results =
      entries !== undefined && live.some(({ expireAtMs }) => expireAtMs !== undefined)
        ? await resultsOf(entries.write(live))
        : await resultsOf(db.writeMany(live.map(put), { timeoutMs: session.options.timeout }));
    const outcomes = results.map((result): RowOutcome => (result.type === 'failed' ? result.error : 'stored'));
    let next = 0;
    return rows.map((row): RowOutcome => (isOver(row) ? 'expired' : (outcomes[next++] as RowOutcome)));
  };
}

/** Shows entries instead of storing them. That nobody can read them is no fault of the rows; it ends the command. */
export function showing(
  session: Session,
  entries: Row[],
  isPrinting: boolean,
  onFailure: (error: unknown) => void,
): WriteRows {
  return async (rows) => {
    if (isPrinting) {
      await session.io.stdout.write(rows.map((row) => entryLine(session, row)).join('')).catch(onFailure);
    } else {
      entries.push(...rows.slice(0, ENTRIES_SHOWN_MAX - entries.length));
    }
    return rows.map(() => 'stored');
  };
}
