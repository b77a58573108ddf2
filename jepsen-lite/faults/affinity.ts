/**
 * Takes the banks of the workload `txn-affinity` through the life of an affinity. The run only writes rows and watches. The sizes
 * are scaled, and the times are those of production.
 *
 * ```text
 * a bank in several regions ─ a minute ─▶ PD merges them ─▶ the region stays whole above the split size
 *          ▲                                                              │ the run adds rows
 *          └──────────── the stores split it ◀─ PD releases it ◀──────────┘
 * ```
 */
import { setTimeout as wait } from 'node:timers/promises';
import { MIB } from '../../src/base/units.ts';
import type { RegionDetails } from '../../src/client/admin/admin-wire.ts';
import { AFFINITY_MAKER } from '../../src/pd/affinity/operators.ts';
import { splitAt } from '../merge/pair.ts';
import type { Stage } from '../run/stage.ts';
import { effectsOf } from '../run/vacuity.ts';
import { RunFailure } from '../run/verdict.ts';
import { demand, PATIENCE_MS } from '../run/waiting.ts';
import { endOf, KEYS, plainKey } from '../workloads/keys.ts';
import { type AffinityChange, currentBank, nextBank } from '../workloads/transactions/affinity.ts';

const LIMIT_BYTES = 12 * MIB;
export const AFFINITY_SETTINGS: readonly string[] = [
  `placement.affinity-size-max=${LIMIT_BYTES}`,
  // An affinity respects the run's own splits for this long.
  'placement.split-merge-interval=1s',
  // The merge checker would otherwise merge the small regions first.
  'placement.merge-source-size-max=0',
];

/** With their keys, the values of a new bank are larger than the stores' limit for a region. */
const FIRST_BYTES = 1.5 * MIB;
/** PD projects the growth of the key count to an hour, and refuses a merge without room for it. Many rows keep that share small. */
const ROWS = 16_384;
const BATCH_ROWS = 512;
/** A store checks the size of a region several times within this time. */
const KEPT_MS = 8000;
const LOOK_MS = 250;

/** Spreads rows evenly between the accounts. */
async function addRows(stage: Stage, prefix: string, name: string, bytes: number): Promise<void> {
  await using db = await stage.connect(PATIENCE_MS);
  for (let first = 0; first < ROWS; first += BATCH_ROWS) {
    const puts = Array.from({ length: BATCH_ROWS }, (_, i) => ({
      type: 'put' as const,
      key: `${plainKey(prefix, (first + i) % (KEYS - 1))}/${name}-${first + i}`,
      value: name.padEnd(bytes / ROWS, '.'),
    }));
    await demand(`the rows of ${prefix}`, () => db.writeMany(puts));
  }
}

/** PD does not merge a released region for an hour, so each bank has regions of its own. */
export async function openBank(stage: Stage): Promise<void> {
  const prefix = nextBank(stage.record);
  for (const key of [prefix, endOf(prefix), plainKey(prefix, 2), plainKey(prefix, 5)]) {
    await splitAt(stage, key, PATIENCE_MS);
  }
  await addRows(stage, prefix, 'first', FIRST_BYTES);
  stage.record.note({ type: 'bank', prefix });
}

function did({ record, say }: Stage, what: AffinityChange, target: string, atMs: number = record.nowMs()): void {
  record.did({ atMs, what, target, result: 'success', tookMs: record.nowMs() - atMs, hadEffect: true });
  say(`${what}: ${target}`);
}

/** Records PD's merges and releases until the signal. It misses those that PD reports just before it is killed. */
export async function watchAffinities(stage: Stage, signal: AbortSignal): Promise<void> {
  let after = { afterSequence: 0, afterTerm: 0 };
  // Both operators of a merge have the same summary.
  const merges = new Set<string>();
  for (; !signal.aborted; await wait(LOOK_MS)) {
    const { events = [], term = 0 } = (await stage.admin.events(after).catch(() => undefined)) ?? {};
    for (const { type, actor, message, sequence } of events) {
      after = { afterSequence: sequence, afterTerm: term };
      const merge = /\((merge region \d+ into region \d+).*ended with success/.exec(message)?.[1];
      if (type === 'affinity-ended') {
        did(stage, 'affinity-release', message);
      } else if (actor === AFFINITY_MAKER && merge !== undefined && !merges.has(merge)) {
        merges.add(merge);
        did(stage, 'affinity-merge', merge);
      }
    }
  }
}

/** Returns false if the signal comes before the regions of the accounts are as wanted. */
async function reach(
  { admin, record }: Stage,
  signal: AbortSignal,
  isWanted: (regions: readonly RegionDetails[]) => boolean,
): Promise<boolean> {
  const prefix = currentBank(record);
  const accounts = { start: plainKey(prefix, 0), end: plainKey(prefix, KEYS) };
  for (; !signal.aborted; await wait(LOOK_MS)) {
    const { regions = [] } = (await admin.regions(accounts).catch(() => undefined)) ?? {};
    if (regions.length > 0 && isWanted(regions)) {
      return true;
    }
  }
  return false;
}

/** Waits until PD has merged the bank, and then demands that the stores leave it whole. Returns false at the signal. */
export async function mergeAndKeep(stage: Stage, signal: AbortSignal): Promise<boolean> {
  const { record } = stage;
  const isWhole = (regions: readonly RegionDetails[]): boolean =>
    regions.length === 1 && regions[0]?.hasAffinity === true;
  if (!(await reach(stage, signal, isWhole))) {
    return false;
  }
  const atMs = record.nowMs();
  const releases = effectsOf(record, 'affinity-release');
  const isKept = await reach(stage, signal, (regions) => {
    // The fault merge-rollback splits regions by request, which an affinity does not prevent.
    const isExcused =
      effectsOf(record, 'affinity-release') > releases ||
      stage.plan.faults.some(({ name }) => name === 'merge-rollback');
    if (regions.length > 1 && !isExcused) {
      throw new RunFailure('wrong-result', `the bank ${currentBank(record)} was split although PD kept it together`);
    }
    return isWhole(regions) && record.nowMs() - atMs >= KEPT_MS;
  });
  if (isKept) {
    did(stage, 'affinity-kept', currentBank(record), atMs);
  }
  return isKept;
}

/** Grows the bank past the limit, and waits until the stores have split it. Returns false at the signal. */
export function outgrow(stage: Stage, signal: AbortSignal): Promise<boolean> {
  const { layout, record } = stage;
  return layout.multiwaySplits.runExclusive(async () => {
    const atMs = record.nowMs();
    await addRows(stage, currentBank(record), 'later', LIMIT_BYTES);
    // The run's own splits leave at most three parts.
    const isSplit = await reach(stage, signal, ({ length }) => length > 3);
    if (isSplit) {
      did(stage, 'affinity-split', currentBank(record), atMs);
    }
    return isSplit;
  });
}

export async function cycleAffinities(stage: Stage, signal: AbortSignal): Promise<void> {
  while ((await mergeAndKeep(stage, signal)) && (await outgrow(stage, signal)) && !signal.aborted) {
    await openBank(stage);
  }
}
