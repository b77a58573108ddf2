/** Records how the regions of a real cluster split, move and merge under load, and draws the picture of the README. */
import { randomBytes, randomInt } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { setTimeout as wait } from 'node:timers/promises';
import type { Command } from 'commander';
import { fromUtf8 } from '../../src/base/bytes.ts';
import type { RegionDetails } from '../../src/client/admin/admin-wire.ts';
import type { Braid } from '../../src/client/kv/kv.ts';
import { connect } from '../../src/client/real.ts';
import { startBraid } from '../braid-cluster.ts';
import { print } from '../report.ts';
import { scratchDirectory } from '../scratch.ts';
import { draw, type Phase, type ReplicaSpan } from './draw.ts';

const KEY_DIGITS = 4;
const KEYS: number = 10 ** KEY_DIGITS;
const VALUE_BYTES = 1_000;
const STEP_MS = 200;
const STEPS_PER_PHASE = 100;
const PUT_INTERVAL_MS = 10;
/** Small regions and short intervals show in a minute what takes gigabytes by default. PD makes all decisions. */
const STORE_SETTINGS = ['region-max-size=1536KiB', 'region-split-size=1MiB', 'pd-heartbeat=1s', 'store-heartbeat=1s'];
const PD_SETTINGS = ['region-max-size=1536KiB', 'merge-source-size-max=256KiB', 'split-merge-interval=3s'];

const keyOf = (number: number): string => String(number).padStart(KEY_DIGITS, '0');
const shareOf = (key: Uint8Array): number => Number(fromUtf8(key).padEnd(KEY_DIGITS, '0').slice(0, KEY_DIGITS)) / KEYS;

function keysOfStep(step: number): string[] {
  const count = KEYS / STEPS_PER_PHASE;
  return Array.from({ length: count }, (_, i) => keyOf(step * count + i));
}

/** Extends the spans that the previous sample has seen, and adds those of new replicas and ranges. */
function record(spans: ReplicaSpan[], regions: readonly RegionDetails[], fromMs: number, toMs: number): void {
  for (const { id, range, peers } of regions) {
    const [start, end] = [shareOf(range.start), range.end.length === 0 ? 1 : shareOf(range.end)];
    for (const { storeId } of peers) {
      const same = spans.find(
        (one) => one.toMs === fromMs && one.storeId === storeId && one.start === start && one.end === end,
      );
      if (same === undefined) {
        spans.push({ regionId: id, storeId, start, end, fromMs, toMs });
      } else {
        same.toMs = toMs;
      }
    }
  }
}

function steadyPuts(db: Braid, outcomes: Promise<boolean>[]): Disposable {
  const put = (): Promise<boolean> =>
    db.put(`${keyOf(randomInt(KEYS))}/visit`, '').then(
      () => true,
      () => false,
    );
  const timer = setInterval(() => outcomes.push(put()), PUT_INTERVAL_MS);
  return { [Symbol.dispose]: () => clearInterval(timer) };
}

async function run(file: string): Promise<void> {
  using scratch = scratchDirectory('.tmp');
  await using cluster = await startBraid({
    directory: scratch.path,
    storeSettings: STORE_SETTINGS.map((setting) => `raftstore.${setting}`),
    pdSettings: PD_SETTINGS.map((setting) => `placement.${setting}`),
  });
  await using db = await connect({ pd: cluster.pd });
  const script: Readonly<Record<string, (step: number) => Promise<unknown> | undefined>> = {
    'Data grows: regions split': (step) =>
      db.writeMany(keysOfStep(step).map((key) => ({ type: 'put', key, value: randomBytes(VALUE_BYTES) }))),
    'A store joins: regions move': (step) => (step === 0 ? cluster.addStore() : undefined),
    'Data is deleted: regions merge': (step) => db.writeMany(keysOfStep(step).map((key) => ({ type: 'delete', key }))),
    '': () => undefined,
  };
  const [spans, phases, outcomes]: [ReplicaSpan[], Phase[], Promise<boolean>[]] = [[], [], []];
  const startMs = performance.now();
  let sampledMs = 0;
  for (const [title, act] of Object.entries(script)) {
    using _ = steadyPuts(db, outcomes);
    phases.push({ title, fromMs: sampledMs });
    for (let step = 0; step < STEPS_PER_PHASE; step++) {
      await Promise.all([act(step), wait(STEP_MS)]);
      const { regions } = await db.admin().regions();
      const nowMs = performance.now() - startMs;
      record(spans, regions, sampledMs, nowMs);
      sampledMs = nowMs;
    }
  }
  const failed = (await Promise.all(outcomes)).filter((isDone) => !isDone).length;
  const result = `${failed} of ${outcomes.length.toLocaleString('en')} concurrent puts failed.`;
  const caption = `Each box is a replica. Keys run downward, and ${Math.round(sampledMs / 1000)} s pass from left to right. ${result}`;
  writeFileSync(file, draw(spans, phases, caption));
  print(`Wrote ${file}. ${result}`);
}

export function define(command: Command): void {
  command.argument('[file]', 'the SVG file to write', 'docs/regions.svg').action(run);
}
