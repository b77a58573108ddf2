/** Gives each caller a share of a port's connections once they have run out. Until then, one caller may take all of them. */
import type { Connection } from '../../env/net.ts';

export class ConnectionShares {
  /** The connections of each caller, oldest first. */
  readonly #held = new Map<string, Set<Connection>>();

  add(caller: string, connection: Connection): void {
    const own = this.#held.getOrInsert(caller, new Set()).add(connection);
    connection.once('close', () => own.delete(connection) && own.size === 0 && this.#held.delete(caller));
  }

  /** Closes the newest connection of a caller that has far more than this one. Returns false if there is no such caller. */
  makeRoomFor(caller: string): boolean {
    const most = [...this.#held.values()].reduce((a, b) => (b.size > a.size ? b : a), new Set());
    if (most.size <= 2 * ((this.#held.get(caller)?.size ?? 0) + 1)) {
      return false;
    }
    const newest = [...most].at(-1) as Connection;
    most.delete(newest);
    newest.destroy();
    return true;
  }
}
