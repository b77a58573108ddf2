/**
 * Merges two Partitions into a region of fifty times the split size, moves it, and deletes it, so that the stores split it. This repeats
 * through all faults. Some of its rows are written again meanwhile, so that each copy has a log to catch up on.
 */
import { setTimeout as wait } from 'node:timers/promises';
import { equalBytes, fromUtf8, utf8 } from '../../src/base/bytes.ts';
import { KIB } from '../../src/base/units.ts';
import { range } from '../../src/client/kv/ranges.ts';
import type { Rng } from '../../src/env/rng.ts';
import { SPLIT_BYTES } from '../cluster/cluster.ts';
import { LARGE_RANGE } from '../cluster/layout.ts';
import type { Stage } from '../run/stage.ts';
import { RunFailure } from '../run/verdict.ts';
import { demand, PATIENCE_MS } from '../run/waiting.ts';
import { declareParts, LIMIT_MS, mergeParts, movePartition, PAUSE_MS, remove } from './assignments.ts';

const NAME = 'large';
const SPLIT_SIZES = 50;
const ROW_BYTES = 4 * KIB;
const ROWS = (SPLIT_SIZES * SPLIT_BYTES) / ROW_BYTES;
const BATCH_ROWS = 128;
const WRITE_PAUSE_MS = 20;
const WRITE_TIMEOUT_MS = 2_000;

const keyOf = (row: number): string => LARGE_RANGE.start + String(row).padStart(6, '0');
const valueOf = (row: number): Uint8Array => utf8(''.padEnd(ROW_BYTES, keyOf(row)));

function declare(stage: Stage, rng: Rng): Promise<void> {
  const middle = keyOf(ROWS / 2);
  return declareParts(stage, rng, NAME, { ...LARGE_RANGE, end: middle }, { ...LARGE_RANGE, start: middle });
}

export async function loadLargeRegion(stage: Stage, rng: Rng): Promise<void> {
  await declare(stage, rng);
  await using db = await stage.connect(PATIENCE_MS);
  for (let first = 0; first < ROWS; first += BATCH_ROWS) {
    const rows = Array.from({ length: BATCH_ROWS }, (_, i) => first + i);
    const puts = rows.map((row) => ({ type: 'put' as const, key: keyOf(row), value: valueOf(row) }));
    await demand('the rows of the large region', () => db.writeMany(puts));
  }
}

async function split(stage: Stage): Promise<void> {
  const { admin, layout, record } = stage;
  const atMs = record.nowMs();
  const parts = await layout.multiwaySplits.runExclusive(async () => {
    await remove(stage, 'Partition', NAME);
    const countParts = async (): Promise<number | false> => {
      const { length } = (await admin.regions(LARGE_RANGE)).regions;
      return length >= SPLIT_SIZES / 2 && length;
    };
    return demand('the split of the large region', countParts, LIMIT_MS);
  });
  const target = `the large region into ${parts} parts`;
  record.did({ atMs, what: 'split-large', target, result: 'success', tookMs: record.nowMs() - atMs, hadEffect: true });
}

/** Stops after the step that is running at the signal. */
export async function reshapeLargeRegion(stage: Stage, rng: Rng, signal: AbortSignal): Promise<void> {
  const steps = [
    () => mergeParts(stage, 'merge-large', NAME, LARGE_RANGE),
    () => movePartition(stage, rng, 'move-large', NAME, LARGE_RANGE),
    () => split(stage),
    () => declare(stage, rng),
  ];
  const reshape = async (): Promise<void> => {
    for (let step = 0; !signal.aborted; step++, await wait(PAUSE_MS)) {
      await steps[step % steps.length]?.();
    }
  };
  const rewrite = async (rows: Rng): Promise<void> => {
    await using db = await stage.connect(WRITE_TIMEOUT_MS);
    for (; !signal.aborted; await wait(WRITE_PAUSE_MS)) {
      const row = rows.below(ROWS);
      // A row keeps its value, so the outcome does not matter.
      await db.put(keyOf(row), valueOf(row)).catch(() => undefined);
    }
  };
  await Promise.all([reshape(), rewrite(rng.fork('rows'))]);
}

export async function checkLargeRegion(stage: Stage): Promise<void> {
  await using db = await stage.connect(PATIENCE_MS);
  const rows = await demand('a scan of the large region', () =>
    db.scan(range(LARGE_RANGE.start, LARGE_RANGE.end)).toArray(),
  );
  const intact = rows.filter(({ key, value }, row) => fromUtf8(key) === keyOf(row) && equalBytes(value, valueOf(row)));
  if (rows.length !== ROWS || intact.length !== ROWS) {
    const text = `the large region has ${rows.length} rows instead of ${ROWS}, and ${intact.length} of them are right`;
    throw new RunFailure('wrong-result', text);
  }
}
