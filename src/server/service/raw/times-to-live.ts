/** Times to live of the raw API: whole seconds, counted in cluster time. */
import { type DataValue, EXPIRY_MS_MAX } from '../../../codec/data-value.ts';
import type { KvOptions } from '../wire-access.ts';

export class TimesToLive {
  readonly cluster: KvOptions['cluster'];
  readonly #isEnabled: boolean;

  constructor({ cluster, enableTtl }: Pick<KvOptions, 'cluster' | 'enableTtl'>) {
    this.cluster = cluster;
    this.#isEnabled = enableTtl;
  }

  /** Cluster time, 0 as long as it is not known. */
  nowMs(): number {
    return this.cluster.nowMs() ?? 0;
  }

  /** @param ttl seconds, 0 for ever */
  expiryOf(ttl: number): number {
    return ttl === 0 ? 0 : this.nowMs() + ttl * 1000;
  }

  problemOf(ttl: number): string | undefined {
    if (ttl === 0) {
      return undefined;
    }
    if (!this.#isEnabled) {
      return 'ttl is not enabled, but get put request with ttl';
    }
    return this.expiryOf(ttl) > EXPIRY_MS_MAX ? `the ttl ${ttl} is too large` : undefined;
  }

  /**
   * What is left to live, 0 for ever. Never more than was asked for: whole seconds of an expiry may have been rounded up,
   * so what is left of them is rounded down.
   */
  secondsLeft({ expireAtMs }: DataValue): number {
    if (expireAtMs === 0) {
      return 0;
    }
    const seconds = (expireAtMs - this.nowMs()) / 1000;
    return Math.max(1, expireAtMs % 1000 === 0 ? Math.floor(seconds) : Math.round(seconds));
  }
}
