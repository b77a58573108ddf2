/** Measures whether puts of large values slow down as a store grows, and what many regions add to the bytes that a store writes. */
import { formatBytes, KIB } from '../../src/base/units.ts';
import type { DataSet } from '../../src/cli/bench/workload.ts';
import { cutIntoRegions } from '../regions.ts';
import { note } from '../report.ts';
import { writtenBytes } from '../usage.ts';
import { type Cluster, openScratch, regionCount, storesOf } from './braid.ts';
import { type Context, dataSet, secondsOf } from './context.ts';
import type { Row } from './rows.ts';

const VALUE_KIB = 16;
const CLIENTS = 64;
const STEPS = 10;
const REGION_COUNTS = [8, 128];
/** A prime, so that its multiples visit every key once, in a scattered order. */
const STRIDE = 1_000_003;

/** Puts the keys with the numbers from `first` on in the scattered order, and returns the rate and the bytes that a store wrote for each byte. */
async function load(context: Context, cluster: Cluster, data: DataSet, first: number, count: number) {
  const written = (): number => writtenBytes(storesOf(cluster)[0]?.process.pid) ?? NaN;
  const before = written();
  let next = first;
  const client = async (): Promise<void> => {
    while (next < first + count) {
      context.signal.throwIfAborted();
      const n = (next++ * STRIDE) % data.settings.keys;
      await cluster.db.put(data.key(n), data.value(n, Math.random()), { timeoutMs: 60_000 });
    }
  };
  const seconds = await secondsOf(() => Promise.all(Array.from({ length: CLIENTS }, client)));
  return { perSecond: count / seconds, amplification: (written() - before) / (count * VALUE_KIB * KIB) };
}

export async function* logCopiesPart(context: Context): AsyncIterable<Row> {
  const data = dataSet(Math.ceil((0.64 * context.keys) / VALUE_KIB), VALUE_KIB * KIB);
  for (const regions of REGION_COUNTS) {
    await using cluster = await openScratch(context, 'empty');
    await cluster.admin.setSwitch('merge-checker', false);
    await cutIntoRegions(cluster.address, data, regions);
    const { amplification } = await load(context, cluster, data, 0, data.settings.keys);
    yield {
      text: `bytes written for each byte of large values, ${regions} regions`,
      values: [amplification],
      detail: `${formatBytes(data.settings.keys * VALUE_KIB * KIB)} of values`,
      unit: 'x',
    };
  }
}

export async function* growthPart(context: Context): AsyncIterable<Row> {
  const stepKeys = Math.ceil(context.keys / VALUE_KIB);
  const data = dataSet(STEPS * stepKeys, VALUE_KIB * KIB);
  await using cluster = await openScratch(context, 'empty');
  const rates: number[] = [];
  for (let step = 0; step < STEPS; step++) {
    const { perSecond, amplification } = await load(context, cluster, data, step * stepKeys, stepKeys);
    rates.push(perSecond);
    note(`step ${step + 1}: ${perSecond.toFixed(0)} puts/s, ${amplification.toFixed(1)} bytes written for each byte`);
  }
  yield {
    text: `puts of ${VALUE_KIB} KiB, the tenth ${formatBytes(stepKeys * VALUE_KIB * KIB)} against the first`,
    values: [(rates.at(-1) as number) / (rates[0] as number)],
    unit: 'x',
    goal: { atLeast: 0.8 },
    detail: `${rates.map((rate) => rate.toFixed(0)).join(', ')} puts/s; ${await regionCount(cluster)} regions in the end`,
  };
}
