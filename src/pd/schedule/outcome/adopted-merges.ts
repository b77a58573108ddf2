/**
 * The merges that the stores are executing without an operator, usually because PD's leader has changed. Each gets an operator that
 * is only for display: the controller does not run it, so it sends nothing and counts against no limit.
 */
import type { RegionId } from '../../../base/ids.ts';
import { isEpochStale, type Region, type RegionEpoch } from '../../../meta/region.ts';
import type { Cluster } from '../../cluster/cluster.ts';
import type { RegionInfo } from '../../cluster/region-info.ts';
import { readSourceReport, rolledBack } from '../operator/merge-pair.ts';
import { Operator, type OperatorPlan, type Times } from '../operator/operator.ts';
import { goalOf, judgeGoal } from './goal.ts';
import type { InheritedOperator } from './inherited.ts';

export class AdoptedMerges {
  readonly #cluster: Cluster;
  readonly #now: () => Times;
  readonly #running = new Map<RegionId, Operator>();
  /** The latest one comes first. */
  readonly history: Operator[] = [];

  constructor(cluster: Cluster, now: () => Times) {
    this.#cluster = cluster;
    this.#now = now;
  }

  running(): Operator[] {
    return [...this.#running.values()];
  }

  has(source: RegionId): boolean {
    return this.#running.has(source);
  }

  find(id: number): Operator | undefined {
    return [...this.#running.values(), ...this.history].find((operator) => operator.id === id);
  }

  /** @param requested the same merge in the audit log, which has its start. Otherwise its time counts from now. */
  adopt(id: number, frozen: RegionInfo, target: Region, requested: InheritedOperator | undefined): void {
    // PrepareMerge has added one to both counters.
    const epoch = { version: frozen.region.epoch.version - 1, confVer: frozen.region.epoch.confVer - 1 } as RegionEpoch;
    const source = { ...frozen.region, epoch };
    const plan: OperatorPlan = {
      region: { ...frozen, region: source },
      maker: requested === undefined ? 'adopted-merge' : 'admin-merge-region',
      brief: `merge region ${source.id} into region ${target.id}`,
      kinds: requested === undefined ? ['merge'] : ['admin', 'merge'],
      priority: requested === undefined ? 'medium' : 'urgent',
      steps: [{ type: 'merge-region', source, target }],
      note: requested?.started.reason ?? '',
    };
    const started = { ...this.#now(), ...(requested && { wallMs: requested.started.wallMs }) };
    const operator = new Operator(id, plan, this.#cluster.config, started);
    operator.start(started);
    // The time 0 says that the start of a step or a phase is not known.
    operator.stepTimes.forEach((times) => (times.startedWallMs = 0));
    operator.mergeProgress = { type: 'prepared', epoch, wallMs: 0 };
    this.#running.set(source.id, operator);
    this.#hasEnded(operator, { ...started, wallMs: 0 });
  }

  /** Call after a region has changed. Returns the operators that have ended. */
  update(): Operator[] {
    const ended = this.running().filter((operator) => this.#hasEnded(operator, this.#now()));
    for (const operator of ended) {
      this.#running.delete(operator.regionId);
      this.history.unshift(operator);
      this.history.splice(this.#cluster.config.operatorHistoryMax);
    }
    return ended;
  }

  #hasEnded(operator: Operator, now: Times): boolean {
    const { tree } = this.#cluster;
    const [step] = operator.steps;
    const source = tree.get(operator.regionId);
    if (source === undefined || step?.type !== 'merge-region') {
      return this.#hasEndedWithoutSource(operator, now);
    }
    const epoch = tree.get(step.target.id)?.region.epoch;
    // PD's map may still have an older target than the one that PrepareMerge named.
    if (epoch !== undefined && isEpochStale(step.target.epoch, epoch)) {
      operator.noteMerge('target-changed', now.wallMs);
    }
    if (readSourceReport(operator.epoch, step.source.range, source) === 'prepared') {
      return false;
    }
    operator.noteMerge('rolled-back', now.wallMs);
    operator.outcome = 'not-applied';
    return operator.end('canceled', rolledBack(step.target), now);
  }

  /** A split after a rollback also removes the source from PD's map, until the source reports again. */
  #hasEndedWithoutSource(operator: Operator, now: Times): boolean {
    const goal = goalOf(operator.steps);
    if (goal !== undefined && judgeGoal(this.#cluster.tree, operator.regionId, goal) === 'reached') {
      operator.succeedLate(now);
      return true;
    }
    if (!operator.isOverdue(now.monoMs)) {
      return false;
    }
    operator.outcome = 'unknown';
    const text = `region ${operator.regionId} no longer reports, and the regions do not show whether it was merged`;
    return operator.end('timeout', { code: 'Timeout', text, hint: 'check the regions of its range' }, now);
  }
}
