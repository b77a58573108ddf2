/**
 * Keeps a write with an id out of the log once its client may have been told that it was not applied. `lost-write.ts` of the SDK has the
 * whole protocol.
 *
 * A store gives its clients a token, which grows whenever one of its replicas is elected. A write carries the newest token that its client
 * knows, and a leader accepts it only if it was elected before that token was given out. So a write that was delayed for any time cannot
 * enter the log in a term that began after it was sent. Within the term, the client has its id barred.
 */
import { BoundedQueue } from '../../base/bounded-queue.ts';
import type { Rng } from '../../env/rng.ts';

const BARS_MAX = 16_384;
/** The tokens of one process grow more slowly than this, so a store that opens its database again starts above all earlier ones. */
const TOKENS_PER_MS = 1024;

interface Bar {
  readonly id: number;
  /** The first token after the barred write was sent. */
  readonly token: number;
}

export class WriteTokens {
  #current: number;
  /** Earlier tokens are from another incarnation of the store, or may belong to a write whose bar was forgotten. */
  #oldestValid: number;
  readonly #barredIds = new Set<number>();
  readonly #bars = new BoundedQueue<Bar>(BARS_MAX);

  constructor(rng: Rng, monoMs: number) {
    this.#current = 1 + rng.u32() * 256 + Math.floor(monoMs * TOKENS_PER_MS);
    this.#oldestValid = this.#current;
  }

  get current(): number {
    return this.#current;
  }

  /** Returns a token that no client has had so far. */
  advance(): number {
    return ++this.#current;
  }

  bar(id: number): void {
    if (this.#barredIds.has(id)) {
      return;
    }
    if (this.#bars.isFull) {
      const oldest = this.#bars.shift() as Bar;
      this.#barredIds.delete(oldest.id);
      this.#oldestValid = oldest.token;
    }
    this.#barredIds.add(id);
    this.#bars.push({ id, token: this.advance() });
  }

  /** @param electionToken the token that began with the leader's term */
  admits(id: number, token: number, electionToken: number): boolean {
    return token >= Math.max(electionToken, this.#oldestValid) && token <= this.#current && !this.#barredIds.has(id);
  }
}
