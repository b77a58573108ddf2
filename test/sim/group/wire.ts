/** Calls of one simulated process to the services round it: late, failed, or failed and yet carried out. */
import { onAbort } from '../../../src/base/abort.ts';
import type { Rng } from '../../../src/env/rng.ts';
import { StalledLinks } from '../nemesis/stalled-links.ts';
import { type Scheduler, SimClock } from '../scheduler.ts';

export const SERVICES = ['membership', 'log', 'checkpoints', 'stream', 'sink'] as const;
export type Service = (typeof SERVICES)[number];
type Direction = 'requests' | 'replies';

const FAILED = new Error('the call has failed');

export class Wire {
  readonly clock: SimClock;
  readonly #scheduler: Scheduler;
  readonly #rng: Rng;
  readonly #stalls = new StalledLinks();
  readonly #troubles = new Map<Service, { readonly untilMs: number; readonly kind: 'cut' | 'flaky' | 'slow' }>();

  constructor(scheduler: Scheduler, node: number, rng: Rng) {
    this.#scheduler = scheduler;
    this.#rng = rng;
    this.clock = new SimClock(scheduler, node, rng);
  }

  trouble(service: Service, kind: 'cut' | 'flaky' | 'slow', forMs: number): void {
    this.#troubles.set(service, { kind, untilMs: this.#scheduler.nowMs + forMs });
  }

  stall(service: Service, direction: Direction, forMs: number): void {
    this.#scheduler.at(forMs, this.#stalls.stall(service, direction));
  }

  #carry(service: Service, direction: Direction, arrive: () => void): void {
    if (!this.#stalls.holds(service, direction, arrive)) {
      this.#scheduler.at(this.delayMs(service), arrive);
    }
  }

  troubleOf(service: Service): string | undefined {
    const trouble = this.#troubles.get(service);
    return trouble !== undefined && trouble.untilMs > this.#scheduler.nowMs ? trouble.kind : undefined;
  }

  delayMs(service: Service): number {
    return 0.5 + this.#rng.float() * (this.troubleOf(service) === 'slow' ? 1_200 : 8);
  }

  call<T>(service: Service, serve: () => T): Promise<T> {
    return new Promise((resolve, reject) => {
      const trouble = this.troubleOf(service);
      if (trouble === 'cut' || (trouble === 'flaky' && this.#rng.chance(0.5))) {
        this.#reply(service, () => reject(FAILED));
        if (trouble === 'flaky' && this.#rng.chance(0.7)) {
          this.#scheduler.at(this.#rng.pick([0, 0, 300, 5_000]) * this.#rng.float(), serve);
        }
        return;
      }
      this.#carry(service, 'requests', () => {
        const answer = serve();
        this.#reply(service, () => resolve(answer));
      });
    });
  }

  /** A long poll: answered when somebody calls what it has put into `waiting`, or at once without that. */
  poll<T>(
    service: Service,
    waiting: Set<() => void> | undefined,
    signal: AbortSignal | undefined,
    serve: () => T,
  ): Promise<T> {
    return new Promise((resolve, reject) => {
      const forget = signal && onAbort(signal, () => reject(FAILED));
      const answer = (): void =>
        this.#reply(service, () => {
          forget?.();
          return this.troubleOf(service) === 'cut' ? reject(FAILED) : resolve(serve());
        });
      return waiting === undefined ? answer() : waiting.add(answer);
    });
  }

  #reply(service: Service, arrive: () => void): void {
    this.#carry(service, 'replies', () => this.clock.deliver(arrive, service));
  }
}

export function wakeAll(waiting: Set<() => void>): void {
  waiting.forEach((wake) => wake());
  waiting.clear();
}
