/** Holds the calls of clients that have lost PD's leader until this member serves, so that they need not poll for its successor. */
import type { Clock } from '../../env/clock.ts';
import type { ServiceTable, UnaryHandler } from '../../env/net.ts';
import { AWAIT_LEADER_METADATA } from '../../rpc/client-id.ts';
import { pdMethods } from '../../rpc/services/pd.ts';

const HOLD_MS = 2_000;
/** Further calls, and larger ones than any client sends, are answered immediately. */
const HELD_MAX = 10_000;
const REQUEST_BYTES_MAX = 1_024;

export class ElectionWaits {
  readonly #held = new Set<() => void>();

  /** Returns the table with a `GetMembers` that can wait. */
  addTo(table: ServiceTable, clock: Clock, mayHold: () => boolean): ServiceTable {
    const { path } = pdMethods.getMembers;
    const answer = table.unary.get(path) as UnaryHandler;
    const serve: UnaryHandler = (request, call) => {
      const fits = this.#held.size < HELD_MAX && request.length <= REQUEST_BYTES_MAX;
      if (call.metadata[AWAIT_LEADER_METADATA] === undefined || !fits || !mayHold()) {
        return answer(request, call);
      }
      return new Promise<void>((resolve) => {
        const release = (): void => {
          clock.clearTimer(timer);
          this.#held.delete(release);
          resolve();
        };
        const timer = clock.setTimer(HOLD_MS, release, 'pd-election-wait');
        this.#held.add(release);
      }).then(() => answer(request, call));
    };
    return { ...table, unary: new Map(table.unary).set(path, serve) };
  }

  releaseAll(): void {
    this.#held.forEach((release) => release());
  }
}
