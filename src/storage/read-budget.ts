/**
 * Limits the bytes of the values that a store has read for its clients and not yet sent. A large read is refused while the others
 * use up the budget, and its client tries again. So nothing queues here, and a small read is never refused.
 */
import { KIB, MIB } from '../base/units.ts';
import { type Engine, ReadRefusedError } from '../env/engine.ts';

const SMALL_READ_BYTES: number = 64 * KIB;
/** The usual pages of the SDK are smaller. Refusing one would only waste what has been read. */
const SMALL_REPLY_BYTES: number = 4 * MIB;
/** One read of several keys may take this many budgets. */
const BUDGETS_PER_READ = 8;

/** The part of the budget that one read or one stream uses. Its owner must resize it to 0 in the end. */
export interface Share {
  bytes: number;
}

export class ReadBudget {
  readonly #bytesMax: number;
  #usedBytes = 0;

  constructor(bytesMax: number = Infinity) {
    this.#bytesMax = bytesMax;
  }

  resize(share: Share, bytes: number): void {
    this.#usedBytes += bytes - share.bytes;
    share.bytes = bytes;
  }

  /** Only the other shares count, so a large read has the same chance as a smaller one. @throws ReadRefusedError */
  claim(share: Share, bytes: number): void {
    if (bytes > SMALL_READ_BYTES && this.#usedBytes - share.bytes >= this.#bytesMax) {
      throw new ReadRefusedError();
    }
    this.resize(share, bytes);
  }

  /** @param bytes the size of the reply so far @throws ReadRefusedError */
  claimForScan(share: Share, bytes: number): void {
    if (bytes > SMALL_REPLY_BYTES) {
      this.claim(share, bytes);
    }
  }

  /** Reads stored keys as of this turn. @param isCombined whether they belong to several requests, which can also be read one by one */
  async getMany(
    engine: Pick<Engine, 'getMany'>,
    keys: readonly Uint8Array[],
    isCombined: boolean,
  ): Promise<(Uint8Array | undefined)[]> {
    const share = { bytes: 0 };
    try {
      return await engine.getMany(keys, undefined, (bytes) => {
        if (bytes > this.#bytesMax * (isCombined ? 1 : BUDGETS_PER_READ)) {
          throw new ReadRefusedError(isCombined ? undefined : bytes);
        }
        this.claim(share, bytes);
      });
    } finally {
      this.resize(share, 0);
    }
  }
}
