/** Applies the refusal policy of sinks to the changes that the handler of a subscription fails on. It is loaded on demand. */
import { AppError } from '../../base/app-error.ts';
import { VERSION } from '../../base/version.ts';
import { standardOutput } from '../../env/real/real-process.ts';
import { persist, type TaskEnv } from '../../taskgroup/run/patience.ts';
import type { Sink, SinkRecord } from '../../taskgroup/sink.ts';
import { formatRecord } from '../../taskgroup/sinks/format.ts';
import { openSink, type SinkOptions } from '../../taskgroup/sinks/open.ts';
import { handleRefusal } from '../../taskgroup/sinks/refusals.ts';
import { briefOf } from '../core/errors.ts';

export interface DeadLetterOptions extends Pick<SinkOptions, 'values'> {
  readonly env: TaskEnv;
  /** The text that names the sink. */
  readonly sink: string | undefined;
  readonly onSkipped: (refusal: Error) => void;
}

export class DeadLetters {
  readonly #options: DeadLetterOptions;
  readonly #sinkOptions: SinkOptions;
  #sink: Sink | undefined;

  private constructor(options: DeadLetterOptions) {
    const { env, values } = options;
    this.#options = options;
    this.#sinkOptions = {
      values,
      // The native format names neither of these.
      stream: '',
      cluster: '',
      version: VERSION,
      clock: env.clock,
      taskID: `subscription-${env.rng.u32().toString(16)}-refused`,
      stdout: standardOutput,
      warn: (text) => env.log.warn({}, text),
    };
  }

  static async open(options: DeadLetterOptions): Promise<DeadLetters> {
    const letters = new DeadLetters(options);
    letters.#sink = options.sink === undefined ? undefined : await openSink(options.sink, letters.#sinkOptions);
    return letters;
  }

  /**
   * Resolves when the subscription may continue without the change.
   * @param take the application's function, if it takes the place of a sink
   */
  refuse(record: SinkRecord, cause: unknown, signal: AbortSignal, take?: () => unknown): Promise<void> {
    const { env, onSkipped } = this.#options;
    const sink = this.#sink;
    const isFinal = (error: unknown): boolean => error instanceof AppError && !error.retryable;
    const attempts = { env, signal, what: 'write to the dead-letter sink', isFinal };
    const write = async (): Promise<void> => {
      await (sink === undefined ? take?.() : persist(attempts, () => sink.write([record], signal)));
    };
    const action = (sink ?? take) === undefined ? 'skip' : { deadLetter: { write } };
    const json = formatRecord(record, this.#sinkOptions, env.clock.wallMs());
    const failure = new AppError('Sink', briefOf(cause), { cause });
    return handleRefusal({ action, skipRecords: [], onSkipped }, { record, json }, failure, signal);
  }

  async close(): Promise<void> {
    await this.#sink?.close();
  }
}
