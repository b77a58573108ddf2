/**
 * The SDK commits that an order is paid, and then in another region that it is shipped. Both keys count the orders.
 *
 *   F4  A snapshot of a TiKV client and a restore point never show more orders as shipped than as paid. The snapshot has every commit
 *       that was acknowledged before it asked for its timestamp, and none that began after it got one.
 */
import type { Transactor } from '../../../jepsen-lite/workloads/transactions/actor.ts';
import type { Braid } from '../../../src/client/kv/kv.ts';
import { WorldError } from '../world-error.ts';
import { PREFIXES } from './case.ts';
import { unlessFailed } from './workload.ts';

const KEYS = [`${PREFIXES[0]}/paid`, `${PREFIXES.at(-1)}/shipped`] as const;

function requirePaid(reader: string, [paid, shipped]: readonly number[]): void {
  if (shipped! > paid!) {
    throw new WorldError('F4', `${reader} shows ${paid} orders as paid, but ${shipped} as shipped`);
  }
}

export class Orders {
  /** For each key, the highest number whose commit has begun, and the highest whose commit was acknowledged. */
  readonly #begun = [0, 0];
  readonly #acknowledged = [0, 0];

  /** Pays and ships the next order. After a failure nothing more is written, because that commit could still overtake a later one. */
  async place(db: Braid<string, number>): Promise<void> {
    for (const [n, key] of KEYS.entries()) {
      if (this.#begun.join() === this.#acknowledged.join()) {
        const number = ++this.#begun[n]!;
        await unlessFailed(db.transaction((tx) => tx.put(key, number)).then(() => (this.#acknowledged[n] = number)));
      }
    }
  }

  /** Reads both keys at one timestamp, with a pause before each. Returns whether that has succeeded. */
  async readSnapshot(tikv: Transactor, pause: () => Promise<void>): Promise<boolean> {
    const least = [...this.#acknowledged];
    const reading = tikv.look(async (reader) => {
      const most = [...this.#begun];
      const numbers: number[] = [];
      for (const [n, key] of KEYS.entries()) {
        await pause();
        const number = Number((await reader.getMany([key]))[0] ?? 0);
        if (number < least[n]! || number > most[n]!) {
          const allowed = `${least[n]} to ${most[n]}`;
          throw new WorldError('F4', `a TiKV client reads ${number} in ${key}, which was ${allowed} at its timestamp`);
        }
        numbers.push(number);
      }
      requirePaid('a snapshot of a TiKV client', numbers);
      return true;
    });
    return (await unlessFailed(reading)) === true;
  }

  judgeRestorePoint(untilMs: number, values: ReadonlyMap<string, string>): void {
    requirePaid(
      `the restore point ${untilMs}`,
      KEYS.map((key) => Number(values.get(key) ?? 0)),
    );
  }
}
