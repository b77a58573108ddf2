/** The directory of one member, with the sync ledger that knows which of its bytes would survive a loss of power. */
import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Rng } from '../../src/env/rng.ts';
import { cutPower, parseLedger } from '../../test/support/sync-ledger.ts';

let isPossible: boolean | undefined;
export const hasLedger = (): boolean =>
  (isPossible ??= process.platform === 'linux' && spawnSync('cc', ['--version']).status === 0);

/** Syncs fail with EIO; writes fail with ENOSPC; syncs take a fifth of a second; only those of the database do; syncs hang. */
export type Trouble = 'fdatasync' | 'flush' | 'slow' | 'slow-database' | 'hang';

export class Disk {
  readonly directory: string;
  /** For the process that uses it. */
  readonly env: NodeJS.ProcessEnv;
  readonly #ledger: string;

  /** @param library of the ledger; without it a loss of power takes nothing */
  constructor(directory: string, library: string | undefined) {
    this.directory = directory;
    this.#ledger = `${directory}.ledger`;
    this.env =
      library === undefined
        ? {}
        : {
            LD_PRELOAD: library,
            SYNC_LEDGER: this.#ledger,
            SYNC_LEDGER_DIR: directory,
            SYNC_LEDGER_TROUBLE: directory,
          };
  }

  /** Files of the database that hold something. */
  files(): { readonly path: string; readonly bytes: number }[] {
    return readdirSync(this.directory, { recursive: true, encoding: 'utf8' })
      .filter((name) => /(\.log|\.ldb|\.raft|\.values|MANIFEST-\d+|CURRENT|data\.mdb)$/.test(name))
      .toSorted()
      .map((name) => join(this.directory, name))
      .map((path) => ({ path, bytes: statSync(path).size }))
      .filter(({ bytes }) => bytes > 0);
  }

  /** Of a process that is dead. @returns how many bytes of the database are gone */
  losePower(rng: Rng): number {
    const size = (): number => this.files().reduce((sum, { bytes }) => sum + bytes, 0);
    const before = size();
    const takenBack = cutPower(this.directory, parseLedger(this.#ledgerText()), rng.chance(0.5) ? rng : 'nothing more');
    this.settle();
    return before - size() + takenBack;
  }

  /** Whatever is in the directory of a dead process counts as durable from now on. */
  settle(): void {
    rmSync(this.#ledger, { force: true });
  }

  /** Before a start: a process that was killed may have left half a line in the ledger. */
  mount(): void {
    if (existsSync(this.#ledger)) {
      truncateSync(this.#ledger, readFileSync(this.#ledger).lastIndexOf('\n') + 1);
    }
  }

  wipe(): void {
    rmSync(this.directory, { recursive: true, force: true });
    this.settle();
  }

  /** @returns how many calls met the trouble */
  async troubleWhile(trouble: Trouble, meanwhile: () => Promise<unknown>): Promise<number> {
    const from = this.#ledgerText().length;
    const mark = `${this.directory}.${trouble}`;
    writeFileSync(mark, '');
    await meanwhile().finally(() => rmSync(mark));
    return parseLedger(this.#ledgerText().slice(from)).filter(({ type }) => type === 'fail').length;
  }

  #ledgerText(): string {
    const text = existsSync(this.#ledger) ? readFileSync(this.#ledger, 'utf8') : '';
    return text.slice(0, text.lastIndexOf('\n') + 1);
  }
}
