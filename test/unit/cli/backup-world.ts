/** A cluster as far as `backup` and `restore` ask it, and a temporary directory for backups. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect } from 'vitest';
import { fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import { FULL_RANGE } from '../../../src/base/key-range.ts';
import type { AdminClient } from '../../../src/client/admin/admin.ts';
import type { DocumentInfo } from '../../../src/client/admin/documents.ts';
import { RefusedError } from '../../../src/client/core/errors.ts';
import { RetryBudget } from '../../../src/backup/retry-budget.ts';
import { realClock } from '../../../src/env/real/real-clock.ts';
import type { Connector } from '../../../src/cli/session.ts';
import { InstantClock } from '../../support/instant-clock.ts';
import { RegionFake } from '../../support/region-fake.ts';
import { type RunOptions, type RunOutcome, runWith } from './harness.ts';
import { createRng } from '../../../src/env/rng.ts';

export const ENTRIES: Readonly<Record<string, string>> = { a: '1', b: '2', 'user:ada': 'Ada', 'user:bob': 'Bob' };

export const RULE: DocumentInfo = {
  kind: 'PlacementRule',
  metadata: { name: 'g/r', uid: '', generation: 0, resourceVersion: 3 },
  spec: { role: 'voter', count: 3 },
} as unknown as DocumentInfo;

export const NEVER: AbortSignal = new AbortController().signal;

/** Retries without waiting and never gives up. */
export const endlessRetries = (): RetryBudget => new RetryBudget(new InstantClock(), Infinity);

export class World {
  readonly regions: RegionFake;
  readonly clusterId: bigint;
  documents: readonly DocumentInfo[] = [];
  applied: readonly unknown[] = [];
  refuses = false;
  readonly audited: string[] = [];
  regionBytesMax = 1_000_000;
  /** Undefined, as in the first release. */
  featureLevel: number | undefined = 2;
  /** Replaces methods of the admin client. */
  overrides: Readonly<Record<string, unknown>> = {};

  constructor(entries: Readonly<Record<string, string>> = {}, clusterId = 7n, onStep?: () => void) {
    this.regions = new RegionFake(onStep === undefined ? {} : { onStep });
    this.clusterId = clusterId;
    for (const [key, value] of Object.entries(entries)) {
      this.regions.put(utf8(key), utf8(value));
    }
  }

  admin(): AdminClient {
    const { clusterId, featureLevel } = this;
    const admin = {
      clusterId,
      clock: realClock(),
      core: { env: { clock: realClock(), rng: createRng(1) } },
      keepRange: () => Promise.resolve(),
      releaseRange: () => Promise.resolve(),
      withActor: () => admin,
      auditRestore: (text: string) => Promise.resolve(void this.audited.push(text)),
      status: () =>
        Promise.resolve({ clusterId, processes: featureLevel === undefined ? undefined : { featureLevel } }),
      regions: () => Promise.resolve({ regions: [{ id: 1, range: FULL_RANGE }], holes: [], more: false }),
      region: () => Promise.resolve({ region: { id: 1, range: FULL_RANGE, peers: [], pinned: true } }),
      stores: () => Promise.resolve([{ state: 'up', address: 's:1' }]),
      settings: () =>
        Promise.resolve({ settings: new Map([['raftstore.region-max-size', { value: this.regionBytesMax }]]) }),
      splitRegion: (_: number, borders: readonly Uint8Array[]) => {
        this.regions.borders = borders;
        return Promise.resolve({ type: 'nothing-to-do' });
      },
      regionData: () => this.regions,
      groups: { save: () => Promise.resolve([]) },
      streams: { list: () => Promise.resolve([]) },
      documents: {
        list: () => Promise.resolve({ documents: this.documents, version: 1 }),
        apply: (documents: readonly unknown[], { dryRun }: { readonly dryRun?: boolean }) => {
          if (this.refuses) {
            return Promise.reject(new RefusedError('UnknownPod', 'there is no pod pod9'));
          }
          this.applied = dryRun === true ? this.applied : documents;
          return Promise.resolve([]);
        },
      },
      close: () => Promise.resolve(),
      ...this.overrides,
    };
    return admin as unknown as AdminClient;
  }

  run(args: readonly string[], options?: RunOptions): Promise<RunOutcome> {
    const connector: Connector = {
      data: () => Promise.reject(new Error('not needed')),
      admin: () => Promise.resolve(this.admin()),
    };
    return runWith(connector, args, options);
  }

  content(): Readonly<Record<string, string>> {
    return Object.fromEntries(this.regions.content().map(({ key, value }) => [fromUtf8(key), fromUtf8(value)]));
  }
}

export interface BackupDirectory {
  readonly directory: string;
  /** A path in it that does not exist yet. */
  readonly fresh: () => string;
  readonly backupOf: (world: World, ...flags: readonly string[]) => Promise<string>;
}

/** It is removed after the last test of the calling file. */
export function backupDirectory(): BackupDirectory {
  const directory = mkdtempSync(join(tmpdir(), 'braid-backup-'));
  afterAll(() => rmSync(directory, { recursive: true, force: true }));
  let count = 0;
  const fresh = (): string => join(directory, `b${++count}`);
  return {
    directory,
    fresh,
    async backupOf(world, ...flags) {
      const dir = fresh();
      expect(await world.run(['backup', dir, ...flags])).toMatchObject({ code: 0 });
      return dir;
    },
  };
}
