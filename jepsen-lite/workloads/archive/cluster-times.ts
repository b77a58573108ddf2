/** Converts the cluster times of restore points into times of the history, by asking PD for the cluster time throughout a run. */
import { setTimeout as wait } from 'node:timers/promises';
import type { Stage } from '../../run/stage.ts';

const SAMPLE_EVERY_MS = 25;

/** The cluster time had this value at some moment between the call and the return. */
interface Sample {
  readonly callMs: number;
  readonly returnMs: number;
  readonly clusterMs: number;
}

export class ClusterTimes {
  readonly #samples: Sample[] = [];
  readonly #stage: Stage;
  #isStopped = false;

  constructor(stage: Stage) {
    this.#stage = stage;
    this.#sampleUntilStopped().catch(stage.fail);
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** Returns the last moment that is known to be before a cluster time. */
  beforeNs(timeMs: number): number {
    return 1e6 * (this.#samples.findLast(({ clusterMs }) => clusterMs < timeMs)?.callMs ?? 0);
  }

  /** Returns the first moment that is known to be after a cluster time, which must have passed. */
  afterNs(timeMs: number): number {
    return (
      1e6 * (this.#samples.find(({ clusterMs }) => clusterMs > timeMs)?.returnMs ?? this.#stage.record.nowMs() + 1)
    );
  }

  /** Estimates the moment of any cluster time, also of a future one, from the quickest sample. */
  estimator(): (timeMs: number) => number {
    const [best] = this.#samples.toSorted((a, b) => a.returnMs - a.callMs - (b.returnMs - b.callMs));
    return (timeMs) => 1e6 * (timeMs - (best as Sample).clusterMs + (best as Sample).callMs);
  }

  async #sampleUntilStopped(): Promise<void> {
    const { admin, record } = this.#stage;
    for (; !this.#isStopped; await wait(SAMPLE_EVERY_MS)) {
      const callMs = record.nowMs();
      const clusterMs = (await admin.status().catch(() => undefined))?.processes?.clusterUnixMs;
      if (clusterMs !== undefined) {
        // The recorder rounds down.
        this.#samples.push({ callMs, returnMs: record.nowMs() + 1, clusterMs });
      }
    }
  }
}
