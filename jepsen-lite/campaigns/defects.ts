/** Whether runs can find anything: small wrong changes of the product, each with the workload and fault that should show it. */
import type { Row } from '../report/tables.ts';
import { every, named, type Plan } from '../run/plan.ts';
import { blamesProduct } from '../run/verdict.ts';
import { type Campaign, verdictCells } from './campaign.ts';

const STRIKE_EVERY_MS = 5000;
/** Answers are judged when a run is over, so runs are short. */
const STRIKES = 3;

export interface Trial {
  /** Of the defect, in `test/defects/*-defects.js`. */
  readonly name: string;
  readonly workload: string;
  readonly fault: string;
  /** Where a strike shows the defect only now and then. */
  readonly strikes?: number;
  readonly settings?: readonly string[];
}

export const TRIALS: readonly Trial[] = [
  { name: 'acknowledged-before-synced', workload: 'set', fault: 'power-all' },
  { name: 'journal-not-synced', workload: 'set', fault: 'power-all' },
  { name: 'lease-on-the-wall-clock', workload: 'lease', fault: 'oversleep' },
  { name: 'merge-ignores-lagging-replicas', workload: 'set', fault: 'delay-one', strikes: 12 },
  { name: 'leader-commits-alone', workload: 'append', fault: 'cut' },
  { name: 'read-index-not-awaited', workload: 'register', fault: 'disk-slow' },
  { name: 'snapshot-loses-first-chunk', workload: 'set', fault: 'pause', settings: ['raftstore.snapshot-chunk=1KiB'] },
  { name: 'frames-unchecked', workload: 'set', fault: 'flip-bits' },
  { name: 'deletes-not-recorded', workload: 'watch', fault: 'pause' },
  { name: 'client-repeats-lost-writes', workload: 'append', fault: 'reset-clients', strikes: 6 },
  { name: 'scan-skips-at-region-borders', workload: 'scan', fault: 'pause' },
  { name: 'expiry-by-own-clock', workload: 'ttl', fault: 'clock-jump' },
];

/** The run that should show a defect, without that defect. */
export function trialPlan(base: Plan, defect: string): Plan {
  const { workload, fault, strikes = STRIKES, settings = [] } = named('trial', TRIALS, defect);
  return {
    ...base,
    workloads: [workload],
    faults: every(STRIKE_EVERY_MS, [fault]),
    times: strikes,
    settings: [...settings, ...base.settings],
    program: undefined,
  };
}

/** A replacement that names something which the source no longer has fails for that reason alone. */
export const isMisplanted = (failure: string): boolean => /is not (defined|a function)/.test(failure);

export interface Hunt {
  readonly isFound: boolean;
  readonly cells: Row;
}

/** Runs seed after seed until one fails. One that fails before the first request has shown nothing but a broken build. */
export async function hunt(campaign: Campaign, base: Plan, defect: string, limitMs: number): Promise<Hunt> {
  const startMs = performance.now();
  for (let runs = 1; ; runs++) {
    const run = await campaign.run(defect, { ...trialPlan(base, defect), defect, seed: base.seed + runs - 1 });
    const spentMs = performance.now() - startMs;
    const isFound = blamesProduct(run.verdict) && run.operations > 0 && !isMisplanted(run.problems.join());
    if (isFound || run.verdict === 'invalid' || spentMs >= limitMs) {
      return { isFound, cells: { runs, seconds: Math.round(spentMs / 1000), ...verdictCells(run) } };
    }
  }
}

export async function runDefects(
  campaign: Campaign,
  base: Plan,
  trials: readonly Trial[],
  limitMs: number,
): Promise<void> {
  for (const { name, workload, fault } of trials) {
    const { isFound, cells } = await hunt(campaign, base, name, limitMs);
    campaign.add(isFound ? 'pass' : 'vacuous', {
      defect: name,
      workload,
      fault,
      found: isFound ? 'yes' : 'NO',
      ...cells,
    });
  }
}
