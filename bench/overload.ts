/** Offers a cluster more puts than it can take, whatever it answers, and prints what becomes of them. Linux only. */
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { setTimeout as pause } from 'node:timers/promises';
import type { Command } from 'commander';
import { BraidTarget } from '../src/cli/bench/braid-target.ts';
import { BENCH_PREFIX } from '../src/cli/bench/command.ts';
import { runWorkload } from '../src/cli/bench/driver.ts';
import { Histogram } from '../src/cli/bench/histogram.ts';
import { DataSet, operationOf, seededRandom } from '../src/cli/bench/workload.ts';
import { count, duration, sizeBytes } from '../src/cli/common-options.ts';
import { formatCount } from '../src/cli/text-form.ts';
import type { BraidError } from '../src/client/core/errors.ts';
import { connect } from '../src/client/real.ts';
import { startBraid } from './braid-cluster.ts';
import { residentMib } from './child-process.ts';
import { print } from './report.ts';
import { interruption, scratchDirectory } from './scratch.ts';

interface OverloadFlags {
  readonly percent: number;
  readonly duration: number;
  readonly deadline: number;
  readonly valueSize: number;
}

const LINES = 10;
/** Arrivals that this process was too busy to make for longer are not made up for. */
const BACKLOG_MS_MAX = 100;

/** The calls that ended in one part of the run. */
class Tally {
  readonly #latency = new Histogram();
  readonly #endings = new Map<string, number>();

  add(ending: string, tookMs: number): void {
    this.#latency.record(tookMs * 1000);
    this.#endings.set(ending, (this.#endings.get(ending) ?? 0) + 1);
  }

  describe(seconds: number): string {
    const rates = [...this.#endings].map(([ending, calls]) => `${ending} ${formatCount(calls / seconds)}/s`);
    return `${rates.toSorted().join(', ')}; longest ${formatCount(this.#latency.max / 1000)} ms`;
  }
}

const endingOf = ({ code, outcome, retryable }: BraidError): string =>
  `${code} (${outcome}${retryable ? ', retryable' : ''})`;

async function overload(flags: OverloadFlags): Promise<void> {
  const signal = interruption();
  using directory = scratchDirectory();
  await using cluster = await startBraid({ directory: directory.path });
  await using db = await connect({ pd: cluster.pd, timeoutMs: flags.deadline });
  const target = new BraidTarget(db);
  const data = new DataSet({
    keys: 10_000,
    valueBytes: flags.valueSize,
    scanLimit: 1,
    keyPrefix: BENCH_PREFIX,
    seed: 1,
  });
  const patient = { workload: 'put', clients: 1024, warmupMs: 3000, durationMs: 4000 } as const;
  const { perSecond } = await runWorkload(target, data, patient, 1, signal, () => undefined);
  const perMs = (perSecond * flags.percent) / 100 / 1000;
  print(`clients that wait get ${formatCount(perSecond)} puts/s; offering ${formatCount(perMs * 1000)}/s`);

  const put = operationOf('put', target, data);
  const random = seededRandom(1);
  const delays = monitorEventLoopDelay();
  delays.enable();
  let tally = new Tally();
  const arrive = (): void => {
    const calledMs = performance.now();
    put(random).then(
      () => tally.add('Stored', performance.now() - calledMs),
      (error: unknown) => tally.add(endingOf(error as BraidError), performance.now() - calledMs),
    );
  };
  for (let line = 0; line < LINES; line++) {
    const fromMs = performance.now();
    for (let dueMs = fromMs; dueMs < fromMs + flags.duration / LINES; await pause(1, undefined, { signal })) {
      const nowMs = performance.now();
      for (dueMs = Math.max(dueMs, nowMs - BACKLOG_MS_MAX); dueMs < nowMs; dueMs += 1 / perMs) {
        arrive();
      }
    }
    const stores = cluster.children.slice(1).map((store) => residentMib(store.process.pid).toFixed(0));
    const memory = `client ${residentMib(process.pid).toFixed(0)} MiB, stores ${stores.join(' ')} MiB`;
    // No deadline is kept while this process is kept from its timers.
    const turn = `longest turn here ${formatCount(delays.max / 1e6)} ms`;
    print(`${tally.describe((performance.now() - fromMs) / 1000)}, ${turn}; ${memory}`);
    delays.reset();
    tally = new Tally();
  }
}

export function define(command: Command): void {
  command
    .option('--percent <count>', 'of the capacity that is offered', count(1, 10_000), 200)
    .option('--duration <duration>', 'of the overload', duration, 300_000)
    .option('--deadline <duration>', 'of each put', duration, 2000)
    .option('--value-size <size>', 'bytes per value', sizeBytes, 1024)
    .addHelpText('after', '\nExample:\n  npm run bench -- overload --percent 400 --duration 1m')
    .action(overload);
}
