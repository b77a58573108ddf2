/** The leader tells how far the whole group has come: the stream, which keeps what lies behind, and its own sink. */
import { lowWatermark } from '../../meta/partition-record.ts';
import { GroupMarks } from './group-marks.ts';
import { isRefusal, persist } from './patience.ts';
import { failWithoutStream, isSinkBroken, type ReaderContext } from './reader.ts';

const WATERMARK_MS = 10_000;
/** A consumer of transactions applies nothing until the next watermark. */
const VERSIONED_WATERMARK_MS = 1_000;
const PIN_MS = 60_000;

export class Watermarks {
  readonly #context: ReaderContext;
  readonly #group: string;
  readonly #signal: AbortSignal;
  readonly #doneMs = { pin: -Infinity, tell: -Infinity };
  readonly #marks: GroupMarks;
  #toldTs = 0n;

  constructor(context: ReaderContext, group: string, signal: AbortSignal) {
    this.#context = context;
    this.#marks = new GroupMarks(context);
    this.#group = group;
    this.#signal = signal;
  }

  /** Does what is due, side by side: the pin matters most when the sink hangs. Rejects if the stream or the sink is gone. */
  attend(): Promise<unknown> {
    return Promise.all([
      this.#every('pin', PIN_MS, () => this.#pin()),
      this.#every('tell', this.#marks.isVersioned ? VERSIONED_WATERMARK_MS : WATERMARK_MS, () => this.#tell()),
    ]);
  }

  async #every(job: 'pin' | 'tell', periodMs: number, run: () => Promise<void>): Promise<void> {
    const { clock } = this.#context.env;
    if (clock.monoMs() >= this.#doneMs[job] + periodMs) {
      this.#doneMs[job] = Number.POSITIVE_INFINITY;
      await run();
      this.#doneMs[job] = clock.monoMs();
    }
  }

  async #pin(): Promise<void> {
    const { env, ledger, source, stream } = this.#context;
    const ts = lowWatermark((await ledger.all()).values());
    const exists = await persist(
      { env, signal: this.#signal, what: 'pin the history of the stream', isFinal: isRefusal },
      async () => {
        const isThere = (await source.stream(stream.name)) !== undefined;
        if (isThere && ts !== undefined) {
          await source.pin(stream.name, this.#group, ts);
        }
        return isThere;
      },
    );
    if (!exists) {
      await failWithoutStream(this.#context);
    }
  }

  async #tell(): Promise<void> {
    const { env, ledger, lease, sink } = this.#context;
    const signal = this.#signal;
    const records = [...(await ledger.all()).values()];
    const ts = lowWatermark(records) ?? 0n;
    // Entries of the initial scan are older than any position.
    if (ts > this.#toldTs && records.every(({ progress }) => progress.scanFrom === undefined)) {
      this.#toldTs = ts;
      const resolvedTs = this.#marks.resolvedBy(records);
      void this.#marks.take(signal);
      await persist({ env, signal, what: 'write to the sink', isFinal: isSinkBroken }, () =>
        lease.whenValid(signal, () => sink.write([{ type: 'watermark', ts, resolvedTs }], signal)),
      );
    }
  }
}
