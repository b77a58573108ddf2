/** Hands out ids, and makes the next window of ids durable before the current one runs out. */
import { assert } from '../../base/assert.ts';
import type { LeaderContext } from '../leader-context.ts';
import { ok, refuse, refused, type Result } from '../schedule/verdict.ts';
import { IdAllocator } from './id-allocator.ts';

/** Ids handed out by one call at most. */
const IDS_PER_CALL_MAX = 1_000_000;

export class IdService {
  readonly #ctx: LeaderContext;
  readonly #ids: IdAllocator;
  #extendingIds: Promise<void> | undefined;

  constructor(ctx: LeaderContext, window: number) {
    this.#ctx = ctx;
    this.#ids = new IdAllocator(ctx.log.state.idLimit, window);
  }

  /** Reserves the first window of this leadership. */
  start(): Promise<void> {
    return this.#extendIds(1);
  }

  /** The first of `count` consecutive ids. */
  async allocate(count: number): Promise<Result<number>> {
    if (!Number.isSafeInteger(count) || count < 1 || count > IDS_PER_CALL_MAX) {
      return refused(
        refuse(
          'InvalidArgument',
          `${count} ids cannot be allocated in one request`,
          `ask for 1 to ${IDS_PER_CALL_MAX}`,
        ),
      );
    }
    for (;;) {
      this.#ctx.requireLead();
      const first = this.#ids.take(count);
      if (first !== undefined) {
        if (this.#ids.isLow) {
          this.#ctx.inBackground(this.#extendIds(1));
        }
        return ok(first);
      }
      // Others may take from the new window first; each round adds at least what this caller needs.
      await this.#extendIds(count);
    }
  }

  /** Returns an id without waiting, or undefined if none is available now. */
  take(): number | undefined {
    if (!this.#ctx.isLeading) {
      return undefined;
    }
    const id = this.#ids.take(1);
    if (this.#ids.isLow) {
      this.#ctx.inBackground(this.#extendIds(1));
    }
    return id;
  }

  /** Makes a longer window durable; calls at the same time share one write. */
  #extendIds(count: number): Promise<void> {
    this.#extendingIds ??= this.#writeIdLimit(count).finally(() => {
      this.#extendingIds = undefined;
    });
    return this.#extendingIds;
  }

  async #writeIdLimit(count: number): Promise<void> {
    const limit = this.#ids.nextLimit(count);
    const result = await this.#ctx.log.propose({ type: 'extend-ids', expected: this.#ids.limit, limit });
    assert(result.type === 'done', 'another member extended the id window', { limit });
    this.#ids.extend(limit);
  }
}
