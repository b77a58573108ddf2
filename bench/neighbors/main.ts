/**
 * Floods a real store with each call, beside a quiet client in another region of the same store. It needs Linux.
 *
 *   npm run bench -- neighbors                                  every call in all four forms
 *   npm run bench -- neighbors --only 'Scan.*large versioned'
 *   npm run bench -- neighbors --only frozen                    a frozen process instead of a flood
 *
 * It fails after an election, a lost lock or a failed call of the quiet client, and if a store exceeds 1.25 times its memory budget.
 */
import { randomBytes } from 'node:crypto';
import type { Command } from 'commander';
import { utf8 } from '../../src/base/bytes.ts';
import { MIB } from '../../src/base/units.ts';
import { duration, positive } from '../../src/cli/common-options.ts';
import type { AdminClient } from '../../src/client/admin/admin.ts';
import type { StoreInfo } from '../../src/client/admin/admin-wire.ts';
import { connectCore } from '../../src/client/connect.ts';
import { rootView } from '../../src/client/kv/kv.ts';
import { realClientEnv } from '../../src/client/real.ts';
import { type BraidCluster, startBraid } from '../braid-cluster.ts';
import { print } from '../report.ts';
import { scratchDirectory } from '../scratch.ts';
import { anonymousBytes } from '../usage.ts';
import { Flooder, type Form } from '../../test/support/neighbors/flooder.ts';
import { floodsFor, type NamedFlood } from '../../test/support/neighbors/floods.ts';
import { QUIET_PREFIX, type QuietResult } from '../../test/support/neighbors/quiet.ts';
import { FROZEN_CASES, runBesideFrozen, startSharedStore } from './frozen.ts';
import { nextMessage, startClient } from './messages.ts';

const BUDGET_MIB = 512;
const MEMORY_MIB_MAX: number = 1.25 * BUDGET_MIB;
const P99_GOAL_MS = 50;
const SAMPLE_MS = 20;
/** A flood lasts until its first call has been served, but no longer than this. */
const FLOOD_MS_MAX = 60_000;
const NO_SPLITS = ['region-max-size=4GiB', 'region-max-keys=100000000', 'load-split-qps=0', 'load-split-flow=0'];
/** A split would refuse the requests of the flood. */
const STORE_SETTINGS = [`server.memory-budget=${BUDGET_MIB}MiB`, ...NO_SPLITS.map((setting) => `raftstore.${setting}`)];
const BATCH_BYTES: number = 7.5 * MIB;

interface Flags {
  readonly duration: number;
  readonly only: string;
  readonly smallRows: number;
  readonly largeRows: number;
  readonly profiles?: string;
}

interface Outcome {
  readonly p99Ms: number;
  readonly peakMib: number;
  readonly failures: readonly string[];
}

const line = (title: string, cells: readonly (number | string)[], remark: string = ''): void =>
  print(`${title.padEnd(48)}${cells.map((cell) => String(cell).padStart(9)).join('')}  ${remark}`.trimEnd());

const percentile = ({ latenciesMs }: QuietResult, share: number): number =>
  Math.round(latenciesMs[Math.ceil(share * latenciesMs.length) - 1] ?? Infinity);

async function termsOf(admin: AdminClient, keys: readonly Uint8Array[]): Promise<string> {
  return (await Promise.all(keys.map(async (key) => (await admin.region({ key })).region.term))).join();
}

/** Samples the memory of the stores until the result is called, which returns the peak in MiB. */
function trackMemory({ children }: BraidCluster): () => number {
  let peakBytes = 0;
  const timer = setInterval(() => {
    peakBytes = Math.max(peakBytes, ...children.slice(1).map(({ process }) => anonymousBytes(process.pid) ?? Infinity));
  }, SAMPLE_MS).unref();
  return () => {
    clearInterval(timer);
    return Math.round(peakBytes / MIB);
  };
}

async function measure(name: string, form: Form, floods: readonly NamedFlood[], flags: Flags): Promise<Outcome[]> {
  using scratch = scratchDirectory();
  await using cluster = await startBraid({
    directory: scratch.path,
    profiles: flags.profiles,
    storeSettings: STORE_SETTINGS,
  });
  const options = { pd: cluster.pd, timeoutMs: FLOOD_MS_MAX };
  const core = await connectCore(realClientEnv(options), options);
  await using db = rootView(core);
  const admin = db.admin();
  const flooder = new Flooder(core, (await admin.stores())[0] as StoreInfo, form);
  await flooder.setUp();
  const quiet = startClient('quiet', cluster.pd);
  await using _ = { [Symbol.asyncDispose]: () => quiet.stop() };
  await nextMessage(quiet);

  const outcomes: Outcome[] = [];
  for (const flood of floods) {
    const keys = [(await flooder.prepare(flood)).range.start, utf8(QUIET_PREFIX)];
    await Promise.all(keys.map((key) => flooder.lead(key)));
    const terms = await termsOf(admin, keys);
    await nextMessage(quiet, 'start');
    const stopTracking = trackMemory(cluster);
    const startMs = performance.now();
    const { served, refused, problem } = await flooder.flood(
      flood,
      (result) =>
        performance.now() - startMs >
        (result.served > 0 || result.problem?.includes('not leader') === true ? flags.duration : FLOOD_MS_MAX),
    );
    const seen = (await nextMessage(quiet, 'stop')) as QuietResult;
    const peakMib = stopTracking();
    const failures = [
      ...seen.failures,
      ...(served === 0 ? [`no call was served: ${problem}`] : []),
      ...(peakMib > MEMORY_MIB_MAX ? ['too much memory'] : []),
      ...((await termsOf(admin, keys)) === terms ? [] : ['an election']),
    ];
    line(
      `${flood.title}, ${name}`,
      [served, refused, ...[0.5, 0.99, 1].map((share) => percentile(seen, share)), peakMib],
      failures.join('; '),
    );
    outcomes.push({ p99Ms: percentile(seen, 0.99), peakMib, failures });
  }
  return outcomes;
}

async function measureFrozen(hasTls: boolean, flags: Flags): Promise<Outcome[]> {
  const name = hasTls ? 'same user' : 'without TLS';
  const cases = FROZEN_CASES.filter(({ title }) => new RegExp(flags.only).test(`${title}, ${name}`));
  if (cases.length === 0) {
    return [];
  }
  using scratch = scratchDirectory();
  await using cluster = await startSharedStore(scratch.path, hasTls, STORE_SETTINGS);
  const outcomes: Outcome[] = [];
  for (const frozenCase of cases) {
    const stopTracking = trackMemory(cluster);
    const seen = await runBesideFrozen(cluster.options, frozenCase, flags.duration);
    const peakMib = stopTracking();
    const failures = [...seen.failures, ...(peakMib > MEMORY_MIB_MAX ? ['too much memory'] : [])];
    line(
      `${frozenCase.title}, ${name}`,
      ['', '', ...[0.5, 0.99, 1].map((share) => percentile(seen, share)), peakMib],
      failures.join('; '),
    );
    outcomes.push({ p99Ms: percentile(seen, 0.99), peakMib, failures });
  }
  return outcomes;
}

async function run(flags: Flags): Promise<void> {
  const outcomes: Outcome[] = [];
  line('flood', ['served', 'refused', 'p50 ms', 'p99 ms', 'max ms', 'peak MiB']);
  for (const [size, rows, bytes] of [
    ['small', flags.smallRows, 100],
    ['large', flags.largeRows, MIB],
  ] as const) {
    for (const isVersioned of [false, true]) {
      const name = `${size} ${isVersioned ? 'versioned' : 'plain'}`;
      const batchRows = Math.floor(BATCH_BYTES / (bytes + 64));
      const form = { rows, value: randomBytes(bytes), batchRows, isVersioned, loops: 64, pointLoops: 4_096 };
      const floods = floodsFor(isVersioned).filter(({ title }) => new RegExp(flags.only).test(`${title}, ${name}`));
      outcomes.push(...(floods.length === 0 ? [] : await measure(name, form, floods, flags)));
    }
  }
  outcomes.push(...(await measureFrozen(true, flags)), ...(await measureFrozen(false, flags)));
  const failed = outcomes.filter(({ failures }) => failures.length > 0).length;
  const quick = outcomes.filter(({ p99Ms }) => p99Ms < P99_GOAL_MS).length;
  const peakMib = Math.max(0, ...outcomes.map((outcome) => outcome.peakMib));
  print(
    `${outcomes.length} floods, ${failed} failed; quiet p99 below ${P99_GOAL_MS} ms in ${quick}; peak ${peakMib} MiB`,
  );
  process.exitCode = failed > 0 || outcomes.length === 0 ? 1 : 0;
}

export function define(command: Command): void {
  command
    .option('--duration <time>', 'the length of each flood', duration, 5_000)
    .option('--only <pattern>', 'a regular expression for the names of the floods', '')
    .option('--small-rows <count>', 'rows of 100 bytes in the flooded region', positive, 20_000)
    .option('--large-rows <count>', 'rows of 1 MiB in the flooded region', positive, 60)
    .option('--profiles <directory>', 'where the processes of the last form leave their CPU profiles')
    .action(run);
}
