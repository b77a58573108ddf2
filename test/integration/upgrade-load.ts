/** The checked load of the upgrade tests, on plain keys or on the records of a table. */
import * as current from '../../src/index.ts';
import { type Table, table } from '../../src/table/index.ts';
import { waitFor } from './cluster.ts';

/** Leases of the old processes and reports of the new ones: every step of an upgrade is over by then. */
export const STEP_LIMIT_MS = 90_000;

/** `get` returns "absent" for a key without a value. */
export interface Registers {
  readonly count: number;
  put(key: string, value: string): Promise<unknown>;
  get(key: string): Promise<string>;
}

export const plainKeys = (db: current.Braid): Registers => ({
  count: 8,
  put: (key, value) => db.put(key, value),
  get: async (key) => Buffer.from((await db.get(key)) ?? 'absent').toString(),
});

interface Row {
  readonly owner: string;
  readonly version: string;
}

const INDEXES = { version: { fields: { owner: 'string', version: 'string' }, unique: true } } as const;
export type Rows = Table<string, Row, typeof INDEXES>;

export const rowsIn = (db: current.Braid, name: string): Rows =>
  table(db.sub([name]), { key: current.utf8, value: current.json<Row>(), indexes: INDEXES });

/** Returns the same table as a program of 0.15.0 declares it. */
export function oldRowsIn(load: NodeJS.Require, db: current.Braid, name: string): Rows {
  const { json, utf8 } = load('../index.js') as typeof current;
  const old = load('../table/index.js') as { table: (view: unknown, definition: object) => Rows };
  const version = { types: ['string', 'string'], unique: true, key: (row: Row) => [row.owner, row.version] };
  return old.table(db.sub([name]), { key: utf8, value: json(), indexes: { version } });
}

/** Reads go through the index, which every write changes. */
export const records = (rows: Rows, { prefix }: Pick<typeof current, 'prefix'> = current): Registers => ({
  count: 1,
  put: (owner, version) => rows.put(owner, { owner, version }),
  async get(owner) {
    const { entries } = await rows.index('version').page(prefix([owner]), { limit: 10 });
    return entries.map(({ value }) => value.version).join() || 'absent';
  },
});

/** A client that refuses immediately must not block this process. */
const pause = (): Promise<void> => new Promise((resolve) => setTimeout(resolve, 50));

/** Each key has one writer, which knows what a read may see: the last confirmed value, or one whose outcome is unknown. */
export class Load {
  readonly wrong: string[] = [];
  reads = 0;
  undetermined = 0;
  /** The time and the error of each request that failed. */
  readonly failures: string[] = [];
  #isStopping = false;
  readonly #readsOf: number[];
  readonly #workers: readonly Promise<void>[];

  constructor(...sets: readonly Registers[]) {
    const owners = sets.flatMap((registers) => Array.from({ length: registers.count }, () => registers));
    this.#readsOf = owners.map(() => 0);
    this.#workers = owners.map((registers, i) => this.#work(registers, i));
  }

  async #work(registers: Registers, worker: number): Promise<void> {
    const key = `load/${worker}`;
    let possible = ['absent'];
    for (let n = 1; !this.#isStopping; n++) {
      try {
        await registers.put(key, `v${n}`);
        possible = [`v${n}`];
      } catch (error) {
        possible.push(`v${n}`);
        this.undetermined++;
        this.failures.push(`${new Date().toISOString()} ${String(error)}`);
        await pause();
      }
      try {
        const read = await registers.get(key);
        this.reads++;
        this.#readsOf[worker]!++;
        if (!possible.includes(read)) {
          this.wrong.push(`${key} is ${read}, not ${possible.join(' or ')}`);
        }
      } catch (error) {
        if ((error as { code?: string }).code === 'IndexMismatch') {
          this.wrong.push(`${key}: ${String(error)}`);
        }
        this.failures.push(`${new Date().toISOString()} ${String(error)}`);
        await pause();
      }
    }
  }

  async progress(): Promise<void> {
    const [from, each] = [this.reads, [...this.#readsOf]];
    const isFurther = (): boolean =>
      this.reads >= from + 100 && this.#readsOf.every((reads, i) => reads > each[i]! + 1);
    await waitFor('more answers', isFurther, STEP_LIMIT_MS);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isStopping = true;
    await Promise.all(this.#workers);
  }
}
