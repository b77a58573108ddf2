/**
 * Sends gets and puts at a fixed rate, whatever the store does. Latency counts from the time when a request was due,
 * so a pause affects every request that should have been sent during it.
 */
import { Histogram } from '../../src/cli/bench/histogram.ts';
import { operationOf, seededRandom } from '../../src/cli/bench/workload.ts';
import { note } from '../report.ts';
import type { Side } from './compare.ts';

export interface Window {
  readonly latency: Histogram;
  readonly errors: number;
  readonly seconds: number;
}

export class SteadyLoad implements AsyncDisposable {
  readonly #inFlight = new Set<Promise<void>>();
  readonly #timer: NodeJS.Timeout;
  #window: { readonly latency: Histogram; errors: number } | undefined;

  constructor({ target, data, operation }: Omit<Side, 'label'>, perSecond: number) {
    const [get, put] = [operationOf('get', target, data), operationOf('put', target, data)];
    const random = seededRandom(2);
    let dueMs = performance.now();
    this.#timer = setInterval(() => {
      for (const nowMs = performance.now(); dueMs <= nowMs; dueMs += 1000 / perSecond) {
        this.#follow((operation ?? (random() < 0.5 ? get : put))(random), dueMs);
      }
    }, 1);
  }

  #follow(request: Promise<void>, dueMs: number): void {
    const window = this.#window;
    const done = request
      .then(
        () => window?.latency.record((performance.now() - dueMs) * 1000),
        (error: unknown) => {
          if (window !== undefined && window.errors++ === 0) {
            note(`first failure: ${String(error)}`);
          }
        },
      )
      .finally(() => this.#inFlight.delete(done));
    this.#inFlight.add(done);
  }

  /** Measures the requests that are sent while `work` runs. */
  async during(work: () => Promise<unknown>): Promise<Window> {
    const window = { latency: new Histogram(), errors: 0 };
    const startMs = performance.now();
    this.#window = window;
    await work();
    this.#window = undefined;
    const seconds = (performance.now() - startMs) / 1000;
    await Promise.all(this.#inFlight);
    return { ...window, seconds };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    clearInterval(this.#timer);
    await Promise.all(this.#inFlight);
  }
}
