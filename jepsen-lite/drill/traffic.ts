/** The customers of the shop. They order at a fixed rate, whether or not earlier orders have been answered. */
import { createInterface } from 'node:readline';
import { demand } from '../run/waiting.ts';
import { call, open } from './http.ts';
import type { Journal } from './journal.ts';

const CUSTOMERS: readonly string[] = [...'abcdefghijklmnopqrstuvwxyz'];
/** This customer also watches the balance. */
export const WATCHER = 'a';
/** After every so many orders, the customer reads the newest orders. */
const LIST_EVERY = 5;

export interface SentOrder {
  readonly customer: string;
  readonly cents: number;
  /** Undefined while it is not acknowledged, and after the disaster if the restore point need not contain it. */
  acknowledgedMs: number | undefined;
}

export class Traffic {
  readonly orders: Map<string, SentOrder> = new Map();
  /** The last balance that the live view has shown. */
  liveBalance = 0;
  readonly #journal: Journal;
  readonly #rate: number;
  readonly #inFlight = new Set<Promise<void>>();
  #watching: Promise<void> | undefined;
  #stop = (): void => undefined;

  constructor(journal: Journal, rate: number) {
    this.#journal = journal;
    this.#rate = rate;
  }

  async register(url: string): Promise<void> {
    for (const name of CUSTOMERS) {
      // Every later order of a customer would fail without this, so a failure is recorded and the request repeated.
      await demand(`the customer ${name}`, () =>
        call(`${url}/users/${name}`, { name, email: `${name}@example.com` }).catch((error: unknown) => {
          this.#journal.noteFailure(`saving ${name}`, error);
          throw error;
        }),
      );
    }
  }

  start(url: string): void {
    const stopped = new AbortController();
    const timer = setInterval(() => this.#track(this.#order(url)), 1000 / this.#rate);
    this.#watching = this.#attempt('the live view', () => this.#watch(url, stopped.signal));
    this.#stop = () => {
      clearInterval(timer);
      stopped.abort();
    };
  }

  /** Resolves when every request has ended. */
  async stop(): Promise<void> {
    this.#stop();
    await Promise.all([this.answered(), this.#watching]);
  }

  /** Resolves when the orders that are in flight now have ended. */
  async answered(): Promise<void> {
    await Promise.all(this.#inFlight);
  }

  #track(request: Promise<void>): void {
    this.#inFlight.add(request);
    void request.then(() => this.#inFlight.delete(request));
  }

  async #attempt(what: string, request: () => Promise<unknown>): Promise<void> {
    await request().catch((error: unknown) => this.#journal.noteFailure(what, error));
  }

  #order(url: string): Promise<void> {
    const number = this.orders.size;
    const id = `o${number}`;
    const customer = CUSTOMERS[number % CUSTOMERS.length] as string;
    const order: SentOrder = { customer, cents: 100 + (number % 997), acknowledgedMs: undefined };
    this.orders.set(id, order);
    const { latenciesMs } = this.#journal.step;
    const startMs = performance.now();
    return this.#attempt(`order ${id}`, async () => {
      const answer = await call(`${url}/users/${customer}/orders/${id}`, { item: 'tea', cents: order.cents });
      order.acknowledgedMs = Date.now();
      latenciesMs.push(performance.now() - startMs);
      if (number % LIST_EVERY === 0) {
        await this.#attempt(`listing ${id}`, async () => {
          const { date } = JSON.parse(answer) as { date: string };
          const page = await call(`${url}/users/${customer}/orders?limit=100&since=${date}`);
          if (!page.includes(`"${id}"`)) {
            throw new Error(`the acknowledged order is not listed: ${page}`);
          }
        });
      }
    });
  }

  async #watch(url: string, signal: AbortSignal): Promise<void> {
    this.liveBalance = 0;
    try {
      for await (const line of createInterface(await open(`${url}/users/${WATCHER}/live`, undefined, signal))) {
        this.liveBalance = Number(/^data: (\d+)$/.exec(line)?.[1] ?? this.liveBalance);
      }
      throw new Error('the shop has ended it');
    } catch (error) {
      if (!signal.aborted) {
        throw error;
      }
    }
  }
}
