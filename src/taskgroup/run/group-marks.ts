/** The resolved timestamp of a group, which its leader finds from the checkpoints of all tasks; see `changestream/resolved.ts`. */
import { fromHex } from '../../base/bytes.ts';
import { throughTs } from '../../changestream/position.ts';
import { type Mark, pauseAfter, ResolvedTs, revisionFor } from '../../changestream/resolved.ts';
import type { PartitionRecord } from '../../meta/partition-record.ts';
import type { ReaderContext } from './reader.ts';

/** A checkpoint follows a change within seconds, so several marks wait at a time. A group that lags takes no more than these. */
const WAITING_MAX = 8;

function hasPassed({ state, start, end, progress }: PartitionRecord, mark: Mark): boolean {
  const keys = { start: fromHex(start) as Uint8Array, end: fromHex(end) as Uint8Array };
  const after = { ts: BigInt(progress.ts), number: progress.number };
  return state === 'FINISHED' || throughTs({ after }) >= revisionFor(mark, keys);
}

export class GroupMarks {
  /** Whether transactions used the stream at the last mark. */
  isVersioned = false;
  readonly #context: ReaderContext;
  readonly #resolved = new ResolvedTs();
  readonly #waiting: Mark[] = [];
  #dueMs = 0;

  constructor(context: ReaderContext) {
    this.#context = context;
  }

  /** Call this only after the initial scan. It never rejects, because watermarks must continue without marks. */
  async take(signal: AbortSignal): Promise<void> {
    const { env, source, stream } = this.#context;
    if (source.mark === undefined || env.clock.monoMs() < this.#dueMs || this.#waiting.length >= WAITING_MAX) {
      return;
    }
    this.#dueMs = Infinity;
    try {
      const mark = await source.mark(stream, signal);
      this.#waiting.push(mark);
      this.isVersioned = mark.isVersioned;
      this.#dueMs = env.clock.monoMs() + pauseAfter(mark, 0);
    } catch (cause) {
      env.log.debug({ cause }, 'the resolved timestamp of the stream could not be read');
      this.#dueMs = 0;
    }
  }

  resolvedBy(records: readonly PartitionRecord[]): bigint | undefined {
    const passed = this.#waiting.findLastIndex((mark) => records.every((record) => hasPassed(record, mark)));
    this.#waiting.splice(0, passed + 1).forEach((mark) => this.#resolved.pass(mark));
    return this.#resolved.value;
  }
}
