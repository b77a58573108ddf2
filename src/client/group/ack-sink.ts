/** The sink of a program: pages wait here until it takes them, and are safe as far as it has acknowledged without a gap. */
import { onAbort } from '../../base/abort.ts';
import { AppError } from '../../base/app-error.ts';
import type { Sink, SinkChange, SinkRecord } from '../../taskgroup/sink.ts';

export interface Page {
  readonly token: string;
  readonly changes: readonly SinkChange[];
  /** It was acknowledged whole, or its partition is another task's now. */
  isOver(): boolean;
  ack(index: number): void;
}

export class AckSink implements Sink {
  /** At most one a partition, oldest first. */
  readonly #waiting = new Set<Page>();
  readonly #takers = new Set<() => void>();
  readonly #closed = new AbortController();
  readonly #onControl: (record: SinkRecord) => Promise<void>;

  /** @param onControl gets the records that are not changes */
  constructor(onControl: (record: SinkRecord) => Promise<void>) {
    this.#onControl = onControl;
  }

  write(records: readonly SinkRecord[], signal: AbortSignal, onSafe?: (count: number) => void): Promise<void> {
    const ours = records.filter((record) => record.type === 'change');
    const token = ours[0]?.token;
    if (token === undefined) {
      return records[0] === undefined ? Promise.resolve() : this.#onControl(records[0]);
    }
    return new Promise((resolve, reject) => {
      const acknowledged = new Set<number>();
      let safe = 0;
      let isOver = false;
      const end = (): void => {
        isOver = true;
        this.#waiting.delete(page);
        forgets.forEach((forget) => forget());
        if (safe === ours.length) {
          resolve();
        } else {
          reject(new AppError('Aborted', 'these changes were not acknowledged', { retry: 'backoff' }));
        }
      };
      const ack = (index: number): void => {
        if (isOver) {
          return;
        }
        acknowledged.add(index);
        while (acknowledged.delete(safe)) {
          safe++;
        }
        if (safe === ours.length) {
          end();
        } else if (index < safe) {
          onSafe?.(safe);
        }
      };
      const page: Page = { token, changes: ours.map(({ change }) => change), isOver: () => isOver, ack };
      const signals = [signal, this.#closed.signal];
      const forgets = signals.map((one) => onAbort(one, end));
      this.#waiting.add(page);
      if (signals.some(({ aborted }) => aborted)) {
        end();
      }
      this.#wake();
    });
  }

  /** Waits for a page; undefined once the sink is closed. */
  async take(): Promise<Page | undefined> {
    while (!this.#closed.signal.aborted) {
      const [page] = this.#waiting;
      if (page !== undefined) {
        this.#waiting.delete(page);
        return page;
      }
      await new Promise<void>((resolve) => {
        this.#takers.add(resolve);
      });
    }
    return undefined;
  }

  close(): Promise<void> {
    this.#closed.abort();
    this.#wake();
    return Promise.resolve();
  }

  #wake(): void {
    this.#takers.forEach((wake) => wake());
    this.#takers.clear();
  }
}
