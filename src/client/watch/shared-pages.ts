/** Watches of one client that keep up with a region ask for the same page: one question serves them all. */
import { onAbort } from '../../base/abort.ts';
import type { ReplyOfType } from '../../changestream/history.ts';
import { AbortError } from '../core/errors.ts';

type Page = ReplyOfType<'changes' | 'forgotten'>;
type Ask = (unwanted: AbortSignal) => Promise<Page>;

interface Question {
  readonly answer: Promise<Page>;
  readonly unwanted: AbortController;
  askers: number;
}

const aborted = ({ reason }: AbortSignal): AbortError =>
  new AbortError('reading changes was aborted', { cause: reason });

export class SharedPages {
  readonly #questions: Map<string, Question> = new Map();

  /** Asks, unless somebody has and still waits. The question is given up when the last one leaves. */
  join(name: string, signal: AbortSignal | undefined, ask: Ask): Promise<Page> {
    if (signal?.aborted === true) {
      return Promise.reject(aborted(signal));
    }
    const known = this.#questions.get(name);
    const question = known === undefined || known.askers === 0 ? this.#ask(name, ask) : known;
    question.askers++;
    if (signal === undefined) {
      return question.answer;
    }
    return new Promise((resolve, reject) => {
      const stopListening = onAbort(signal, () => {
        reject(aborted(signal));
        if (--question.askers === 0) {
          question.unwanted.abort();
        }
      });
      void question.answer.then(resolve, reject).then(stopListening);
    });
  }

  #ask(name: string, ask: Ask): Question {
    const unwanted = new AbortController();
    const answer = ask(unwanted.signal).finally(() => {
      if (this.#questions.get(name)?.unwanted === unwanted) {
        this.#questions.delete(name);
      }
    });
    const question = { answer, unwanted, askers: 0 };
    this.#questions.set(name, question);
    return question;
  }
}
