/** Watches of one client that keep up with the same keys ask for the same page, so one request serves them all. */
import { onAbort } from '../../base/abort.ts';
import type { PageOptions, ReplyOfType } from '../../changestream/history.ts';
import type { Clock } from '../../env/clock.ts';
import { AbortError } from '../core/errors.ts';

type Page = ReplyOfType<'changes' | 'forgotten'>;
type Ask = (unwanted: AbortSignal, onRetry: (cause: unknown) => void) => Promise<Page>;

interface Asker {
  readonly resolve: (page: Page) => void;
  readonly reject: (cause: unknown) => void;
  readonly onRetry: PageOptions['onRetry'];
  stopListening: (() => void) | undefined;
}

interface Question {
  readonly unwanted: AbortController;
  readonly askers: Set<Asker>;
}

/**
 * Promises advance in lockstep, so if all askers were told at the same time, the first watcher would get its change only just
 * before the last one. Small groups finish one after the other, while their data is still in the CPU's cache.
 */
const TOLD_TOGETHER = 16;

const aborted = ({ reason }: AbortSignal): AbortError =>
  new AbortError('reading changes was aborted', { cause: reason });

export class SharedPages {
  readonly #questions: Map<string, Question> = new Map();
  readonly #clock: Clock;
  readonly #tasks: (() => void)[] = [];

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The number of requests that wait for their pages. */
  get size(): number {
    return this.#questions.size;
  }

  /** Sends a request, unless the same one is waiting already. The request is canceled when its last asker leaves. */
  join(name: string, { signal, onRetry }: Pick<PageOptions, 'signal' | 'onRetry'>, ask: Ask): Promise<Page> {
    if (signal?.aborted === true) {
      return Promise.reject(aborted(signal));
    }
    return new Promise((resolve, reject) => {
      const { askers, unwanted } = this.#questions.get(name) ?? this.#ask(name, ask);
      const asker: Asker = { resolve, reject, onRetry, stopListening: undefined };
      askers.add(asker);
      asker.stopListening =
        signal &&
        onAbort(signal, () => {
          reject(aborted(signal));
          if (askers.delete(asker) && askers.size === 0 && this.#questions.get(name)?.askers === askers) {
            this.#questions.delete(name);
            unwanted.abort();
          }
        });
    });
  }

  /** Runs `task` after the askers that are being told now. One turn of the event loop serves all such tasks. */
  afterDelivery(task: () => void): void {
    if (this.#tasks.push(task) === 1) {
      this.#clock.defer(() => this.#tasks.splice(0).forEach((each) => each()), 'client-watch');
    }
  }

  #ask(name: string, ask: Ask): Question {
    const question = { unwanted: new AbortController(), askers: new Set<Asker>() };
    const { unwanted, askers } = question;
    const settle = (tell: (asker: Asker) => void): void => {
      if (this.#questions.get(name) === question) {
        this.#questions.delete(name);
      }
      const all = [...askers];
      const tellSome = (first: number): void => {
        all.slice(first, first + TOLD_TOGETHER).forEach(tell);
      };
      tellSome(0);
      for (let first = TOLD_TOGETHER; first < all.length; first += TOLD_TOGETHER) {
        this.#clock.defer(() => tellSome(first), 'client-watch');
      }
      this.afterDelivery(() => all.forEach(({ stopListening }) => stopListening?.()));
    };
    this.#questions.set(name, question);
    ask(unwanted.signal, (cause) => askers.forEach(({ onRetry }) => onRetry?.(cause))).then(
      (page) => settle(({ resolve }) => resolve(page)),
      (cause: unknown) => settle(({ reject }) => reject(cause)),
    );
    return question;
  }
}
