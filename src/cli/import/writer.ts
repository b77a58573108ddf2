/** Where the rows of an import go: into the cluster, or in a dry run to the screen. */
import { UnsupportedError } from '../../client/core/errors.ts';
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
  /** Stores rows with the moment at which they end. Undefined: stores of an older release know lengths of time only. */
  readonly entries: RegionData | undefined;
}

export const LOCAL_TIME: ClusterTime = { now: () => Date.now(), entries: undefined };

/** The cluster's idea of the time: a clock of this machine that is wrong must not shorten the life of rows. */
export async function clusterTime(session: Session): Promise<ClusterTime> {
  const admin = await session.admin();
  try {
    const part = await admin
      .regionData(session.limits())
      .read({ start: FIRST_KEY, end: Uint8Array.of(1) }, { keysOnly: true });
    part.close();
    const aheadMs = part.nowMs === undefined ? 0 : part.nowMs - Date.now();
    // Without the signal of Ctrl-C: what was sent is waited for, to say how many rows are stored.
    const entries = admin.regionData({ timeoutMs: session.options.timeout });
    return { now: () => Date.now() + aheadMs, entries };
  } catch (error) {
    if (error instanceof UnsupportedError) {
      return LOCAL_TIME;
    }
    throw error;
  }
}

export function writerTo(db: Braid, session: Session, { now, entries }: ClusterTime): WriteRows {
  return async (rows) => {
    const nowMs = now();
    const isOver = ({ expireAtMs }: Row): boolean => expireAtMs !== undefined && expireAtMs <= nowMs;
    const live = rows.filter((row) => !isOver(row));
    let outcomes: readonly RowOutcome[] | undefined;
    if (entries !== undefined && live.some(({ expireAtMs }) => expireAtMs !== undefined)) {
      outcomes = (await resultsOf(entries.write(live))).map((outcome) =>
        outcome.type === 'failed' ? outcome.error : 'stored',
      );
    }
    // Some stores may belong to an older release than the one that told the time.
    if (outcomes === undefined || outcomes.some((outcome) => outcome instanceof UnsupportedError)) {
      const ops = live.map(({ key, value, expireAtMs }) => {
        const ttl = expireAtMs === undefined ? {} : { ttlMs: expireAtMs - nowMs };
        return { type: 'put' as const, key, value, ...ttl };
      });
      // The deadline holds for each request, not for the whole file.
      const results =
        ops.length === 0 ? [] : await resultsOf(db.writeMany(ops, { timeoutMs: session.options.timeout }));
      outcomes = results.map((result) => (result.type === 'failed' ? result.error : 'stored'));
    }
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
