/**
 * A store's copy of the users and revocations, which `<data-dir>/ACCESS` holds for a restart without PD. It has a heartbeat of its
 * own, because the store's other one is too rare for a revocation and waits for the disk.
 */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { sleep } from '../../env/clock.ts';
import type { Env } from '../../env/env.ts';
import { replaceFile } from '../../env/real/directories.ts';
import type { Denial } from '../../gen/braid/access/v1/access.ts';
import { type AccessEntry, AccessTable, type Certificate, contentOf } from '../../meta/access.ts';
import type { StorePd } from '../pd-client.ts';
import { AccessGate } from './access-gate.ts';
import { DeletedRanges } from './deleted-ranges.ts';
import { DENIALS_MAX } from './denial-limit.ts';

const ACCESS_FILE = 'ACCESS';
const FORMAT = 1;
const REPORT_MS = 1_000;

/** Returns undefined if the file is missing, corrupt or of another cluster. */
export async function readSavedAccess(dataDir: string, clusterId: bigint): Promise<AccessTable | undefined> {
  try {
    const saved = JSON.parse(await readFile(join(dataDir, ACCESS_FILE), 'utf8')) as Record<string, unknown>;
    const table = new AccessTable();
    // The files of 0.10.0 describe no certificates.
    table.merge(
      (saved['entries'] as AccessEntry[]).map((entry) => ({ ...entry, certificates: entry.certificates ?? [] })),
    );
    return saved['format'] === FORMAT && saved['clusterId'] === String(clusterId) && saved['digest'] === table.digest
      ? table
      : undefined;
  } catch {
    return undefined;
  }
}

export interface StoreAccessOptions {
  readonly env: Pick<Env, 'clock' | 'log'>;
  readonly pd: Pick<StorePd, 'reportAccess' | 'clusterId'>;
  readonly dataDir: string;
  readonly storeId: number;
  readonly saved: AccessTable | undefined;
}

export class StoreAccess {
  readonly table: AccessTable;
  readonly gate: AccessGate;
  readonly deletions: DeletedRanges = new DeletedRanges();
  readonly #options: StoreAccessOptions;
  readonly #closed = new AbortController();
  readonly #denials: Denial[] = [];
  #lost: AccessEntry[] = [];
  /** PD's leader keeps the certificates only in memory, so a new one must be told of them again. */
  #reported = { term: 0, certificates: new WeakSet<Certificate>() };
  #savedDigest: string | undefined;
  #failedDigest: string | undefined;
  #saving: Promise<void> | undefined;

  constructor(options: StoreAccessOptions) {
    this.#options = options;
    this.table = options.saved ?? new AccessTable();
    this.#savedDigest = options.saved?.digest;
    this.gate = new AccessGate(
      options.env,
      () => this.table,
      (denial) => {
        if (this.#denials.length < DENIALS_MAX) {
          this.#denials.push(denial);
        }
      },
    );
  }

  /** Exchanges the table with PD once. It does not wait for the disk, so a stalled disk delays only the confirmation. */
  async report(): Promise<void> {
    const { pd, storeId } = this.#options;
    const { digest } = this.table;
    const denials = [...this.#denials];
    const deletions = this.deletions.take();
    const seen = this.gate.seen.all.filter((one) => !this.#reported.certificates.has(one));
    const isSaved = digest === this.#savedDigest && !this.gate.isDraining;
    const { entries, term } = await pd
      .reportAccess({ storeId, digest, isSaved, lost: this.#lost, denials, seen, deletions, enforcesCutoffs: true })
      .catch((cause: unknown) => {
        deletions.forEach(({ caller, ranges }) => this.deletions.add(caller, ranges));
        throw cause;
      });
    if (term !== this.#reported.term) {
      this.#reported = { term, certificates: new WeakSet() };
    }
    seen.forEach((one) => this.#reported.certificates.add(one));
    this.#denials.splice(0, denials.length);
    this.#lost = [];
    if (entries !== undefined) {
      this.table.merge(entries);
      this.gate.enforce();
      const ofPd = new Map(entries.map((entry) => [contentOf(entry), entry.version]));
      this.#lost = this.table.entries.filter((entry) => ofPd.get(contentOf(entry)) !== entry.version);
    }
    if (this.table.digest !== this.#savedDigest && !this.#closed.signal.aborted) {
      this.#saving ??= this.#save();
    }
  }

  /** Reports until it is closed. The saved table stays in use while PD is down. */
  async run(): Promise<void> {
    const { clock, log } = this.#options.env;
    const { signal } = this.#closed;
    while (!signal.aborted) {
      const { digest } = this.table;
      const hadLost = this.#lost.length > 0;
      await this.report().catch((cause: unknown) => log.debug({ cause }, 'the users could not be read from PD'));
      // The administrator waits for the confirmation of a change, and a PD that has lost entries waits for those.
      const isUrgent = this.table.digest !== digest || this.gate.isDraining || hadLost !== this.#lost.length > 0;
      await sleep(clock, isUrgent ? REPORT_MS / 10 : REPORT_MS, 'access-report', signal).catch(() => undefined);
    }
  }

  async close(): Promise<void> {
    this.#closed.abort();
    await this.#saving;
  }

  async #save(): Promise<void> {
    const { dataDir, pd, env } = this.#options;
    const { digest, entries } = this.table;
    try {
      await replaceFile(
        dataDir,
        ACCESS_FILE,
        `${JSON.stringify({ format: FORMAT, clusterId: String(pd.clusterId), digest, entries })}\n`,
      );
      this.#savedDigest = digest;
    } catch (cause) {
      if (this.#failedDigest !== digest) {
        env.log.warn({ cause }, 'the users and revocations are enforced, but could not be saved');
      }
      this.#failedDigest = digest;
    }
    this.#saving = undefined;
  }
}
