/** The garbage collection safe point, and the safe points that services register to hold it back. */
import type { LeaderContext } from '../leader-context.ts';
import type { PdState, ServiceSafePoint } from '../state/pd-state.ts';

export class SafePoints {
  readonly #ctx: LeaderContext;

  constructor(ctx: LeaderContext) {
    this.#ctx = ctx;
  }

  get gcSafePoint(): bigint {
    return this.#ctx.log.state.gcSafePoint;
  }

  /** Moves the safe point forward; answers the effective one, which is the old one if that is larger. */
  async advanceGcSafePoint(safePoint: bigint): Promise<bigint> {
    await this.#ctx.log.propose({ type: 'advance-gc-safe-point', safePoint });
    return this.#ctx.log.state.gcSafePoint;
  }

  /** Registers, moves or (ttl <= 0) drops the safe point of a service; answers the lowest live one. */
  async updateServiceSafePoint(
    serviceId: string,
    ttlSeconds: number,
    safePoint: bigint,
  ): Promise<ServiceSafePoint | undefined> {
    const nowSeconds = Math.max(0, Math.floor(this.#ctx.env.clock.wallMs() / 1000));
    const lowest = lowestSafePoint(this.#ctx.log.state, nowSeconds);
    if (ttlSeconds <= 0) {
      await this.#ctx.log.propose({ type: 'drop-service-safe-point', serviceId });
    } else if (
      safePoint >= this.#ctx.log.state.gcSafePoint &&
      (lowest === undefined || safePoint >= lowest.safePoint)
    ) {
      const expiresAtSeconds = Math.min(Number.MAX_SAFE_INTEGER, nowSeconds + ttlSeconds);
      await this.#ctx.log.propose({
        type: 'put-service-safe-point',
        point: { serviceId, safePoint, expiresAtSeconds },
      });
    }
    return lowestSafePoint(this.#ctx.log.state, nowSeconds);
  }
}

function lowestSafePoint(state: PdState, nowSeconds: number): ServiceSafePoint | undefined {
  let lowest: ServiceSafePoint | undefined;
  for (const point of state.serviceSafePoints.values()) {
    if (point.expiresAtSeconds > nowSeconds && (lowest === undefined || point.safePoint < lowest.safePoint)) {
      lowest = point;
    }
  }
  return lowest;
}
