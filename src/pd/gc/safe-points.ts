/**
 * The safe points of garbage collection.
 *
 * | mark | meaning | moved by |
 * |---|---|---|
 * | safe point | no read and no new lock may have a lower timestamp | the start of a walk, and TiKV's clients |
 * | service safe point | holds the safe point back until it expires | snapshots, backups and other services |
 * | outcome safe point | no lock with a lower start timestamp exists or can come | the end of a complete walk |
 *
 * A safe point is durable before anyone is told of it, so a region that becomes versioned later starts at or above it.
 */
import { earlierTs } from '../../meta/timestamp.ts';
import type { LeaderContext } from '../leader-context.ts';
import type { ServiceSafePoint } from '../state/pd-state.ts';
import type { TimestampService } from '../tso/timestamp-service.ts';
import { type CallerCheck, ChangeQueue } from '../change-queue.ts';

export class SafePoints {
  readonly #ctx: LeaderContext;
  readonly #timestamps: TimestampService;
  /** Changes run one at a time, so that the safe point cannot pass a service safe point that is being written. */
  readonly #changes = new ChangeQueue();
  #waiting = 0;

  constructor(ctx: LeaderContext, timestamps: TimestampService) {
    this.#ctx = ctx;
    this.#timestamps = timestamps;
  }

  get gcSafePoint(): bigint {
    return this.#ctx.log.state.gcSafePoint;
  }

  get outcomeSafePoint(): bigint {
    return this.#ctx.log.state.outcomeSafePoint;
  }

  /** Service safe points expire by cluster time, which never goes back, unlike the clock of a member. */
  get nowSeconds(): number {
    return Math.floor(this.#timestamps.timeline.nowMs() / 1000);
  }

  /** The service safe points that have not expired, lowest first. */
  get services(): readonly ServiceSafePoint[] {
    const { nowSeconds } = this;
    return [...this.#ctx.log.state.serviceSafePoints.values()]
      .filter(({ expiresAtSeconds }) => expiresAtSeconds > nowSeconds)
      .sort((a, b) => Number(a.safePoint - b.safePoint));
  }

  /** Whether plain writes must keep the values that they replace. The next walk drops the service safe points that have expired. */
  get needOldValues(): boolean {
    return this.#ctx.log.state.serviceSafePoints.size > 0 || this.#timestamps.readers.needOldValues;
  }

  /** The number of changes of service safe points that wait for their turn. */
  get waiting(): number {
    return this.#waiting;
  }

  has(serviceId: string): boolean {
    return this.#ctx.log.state.serviceSafePoints.has(serviceId);
  }

  /** Raises the safe point, but not beyond the present or a service safe point. Returns the safe point that is then in effect. */
  advanceGcSafePoint(wanted: bigint, requireCaller?: CallerCheck): Promise<bigint> {
    return this.#changes.run(async () => {
      await this.#dropExpired();
      const limit = earlierTs(this.#timestamps.latest, this.services[0]?.safePoint ?? wanted);
      const safePoint = earlierTs(wanted, limit);
      if (safePoint > this.gcSafePoint) {
        await this.#ctx.log.propose({ type: 'advance-gc-safe-point', safePoint });
      }
      return this.gcSafePoint;
    }, requireCaller);
  }

  /** Records that a walk has resolved every lock below `safePoint`. */
  async advanceOutcomeSafePoint(safePoint: bigint): Promise<void> {
    const { log } = this.#ctx;
    // A larger value was not given out by this cluster's PD, for example because PD was rebuilt during the walk.
    const isKnown = safePoint <= this.gcSafePoint;
    if (isKnown && safePoint > this.outcomeSafePoint) {
      await log.propose({ type: 'advance-outcome-safe-point', safePoint });
    }
  }

  /**
   * Registers or moves the safe point of a service, or drops it if `ttlSeconds` is not positive. A value below the safe point is
   * ignored. Returns the lowest service safe point that has not expired.
   * @param admit gets the number of service safe points just before a registration is written, and may throw to refuse it
   */
  updateServiceSafePoint(
    serviceId: string,
    ttlSeconds: number,
    safePoint: bigint,
    admit?: (count: number) => void,
    requireCaller?: CallerCheck,
  ): Promise<ServiceSafePoint | undefined> {
    this.#waiting++;
    const onTurn = (): void => {
      this.#waiting--;
      requireCaller?.();
    };
    return this.#changes.run(async () => {
      const { log } = this.#ctx;
      await this.#dropExpired();
      if (ttlSeconds > 0 && safePoint >= this.gcSafePoint) {
        admit?.(log.state.serviceSafePoints.size);
        const expiresAtSeconds = Math.min(Number.MAX_SAFE_INTEGER, this.nowSeconds + 1 + ttlSeconds);
        await log.propose({ type: 'put-service-safe-point', point: { serviceId, safePoint, expiresAtSeconds } });
      } else if (ttlSeconds <= 0 && log.state.serviceSafePoints.has(serviceId)) {
        await log.propose({ type: 'drop-service-safe-point', serviceId });
      }
      return this.services[0];
    }, onTurn);
  }

  /** Clients that die never drop their service safe points. */
  async #dropExpired(): Promise<void> {
    const { log } = this.#ctx;
    const { nowSeconds } = this;
    const expired = [...log.state.serviceSafePoints.values()].filter((one) => one.expiresAtSeconds <= nowSeconds);
    await Promise.all(expired.map(({ serviceId }) => log.propose({ type: 'drop-service-safe-point', serviceId })));
  }
}
