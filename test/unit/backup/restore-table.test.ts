/** What a restore does with one key: every policy, cluster state, expiry, revision and concurrent writer. */
import { describe, expect, test } from 'vitest';
import { EMPTY_BYTES, fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import { BackupReader } from '../../../src/backup/reader.ts';
import { KeyMapping } from '../../../src/backup/restore/key-mapping.ts';
import { CONFLICT_POLICIES, type ConflictPolicy, EntryRestorer } from '../../../src/backup/restore/entry-restorer.ts';
import { RegionFake } from '../../support/region-fake.ts';
import { backupDirectory, endlessRetries, NEVER, World } from '../cli/backup-world.ts';

const { backupOf } = backupDirectory();
const KEY = utf8('key');
const NOW_MS = 5_000_000;
const LATER_MS = NOW_MS + 60_000;
const REVISION = 500n;

interface Version {
  readonly value: string;
  readonly expireAtMs: number | undefined;
  readonly revision: bigint | undefined;
}

const SAVED: readonly Version[] = [undefined, LATER_MS, NOW_MS + 1, NOW_MS, NOW_MS - 1].flatMap((expireAtMs) =>
  [REVISION, undefined].map((revision) => ({ value: 'saved', expireAtMs, revision })),
);

/** Values that differ in the last byte or in length, and expiries on both sides of the tolerance of one second. */
function statesBeside({ expireAtMs }: Version): (Version | undefined)[] {
  const near = expireAtMs === LATER_MS ? [-1000, -999, 999, 1000].map((ms) => LATER_MS + ms) : [];
  const contents = [
    ...[undefined, LATER_MS, NOW_MS, ...near].map((at) => ({ value: 'saved', expireAtMs: at })),
    ...['savee', 'saved '].map((value) => ({ value, expireAtMs })),
    { value: 'other', expireAtMs: NOW_MS },
  ];
  const revisions = [REVISION - 1n, REVISION, REVISION + 1n, undefined];
  return [undefined, ...contents.flatMap((content) => revisions.map((revision) => ({ ...content, revision })))];
}

/** Each acts after the comparison and before the write of the restore. */
const WRITERS: Readonly<Record<string, (before: Version | undefined, saved: Version) => Version | undefined>> = {
  none: (before) => before,
  'puts another value': () => ({ value: 'theirs', expireAtMs: undefined, revision: 900n }),
  'puts the saved value': (_, saved) => ({ ...saved, revision: 900n }),
  deletes: () => undefined,
};

const alive = (version: Version | undefined): Version | undefined =>
  (version?.expireAtMs ?? Infinity) > NOW_MS ? version : undefined;

const isSame = (a: Version, b: Version): boolean =>
  a.value === b.value && Math.abs((a.expireAtMs ?? 0) - (b.expireAtMs ?? 0)) < 1000;

/** The rules of the manual, for a key that holds `there`. */
function decide(policy: ConflictPolicy, saved: Version, there: Version | undefined) {
  if (alive(saved) === undefined) {
    return 'expired';
  }
  if (there === undefined) {
    return 'written';
  }
  if (isSame(saved, there)) {
    return 'same';
  }
  const isNewer = (saved.revision ?? 0n) > (there.revision ?? 0n);
  return policy === 'replace' || (policy === 'newer' && isNewer) ? 'written' : 'kept';
}

function set(cluster: RegionFake, version: Version | undefined): void {
  if (version === undefined) {
    cluster.entries.delete(KEY);
  } else {
    cluster.entries.set(KEY, { ...version, key: KEY, value: utf8(version.value) });
  }
}

const backups = new Map<Version, BackupReader>();
for (const saved of SAVED) {
  const from = new World();
  set(from.regions, saved);
  backups.set(saved, await BackupReader.open(await backupOf(from)));
}

async function restore(saved: Version, cluster: RegionFake, onConflict: ConflictPolicy): Promise<EntryRestorer> {
  const backup = backups.get(saved) as BackupReader;
  const restorer = new EntryRestorer({
    backup,
    files: backup.manifest.files,
    cluster,
    keys: new KeyMapping(EMPTY_BYTES),
    onConflict,
    isDryRun: false,
    concurrency: 1,
    retryBudget: endlessRetries(),
    signal: NEVER,
    onProgress: () => Promise.resolve(),
  });
  await restorer.run();
  return restorer;
}

describe.each(CONFLICT_POLICIES)('the policy %s', (policy) => {
  test.each(Object.entries(WRITERS))('holds for every state of a key, with a writer that: %s', async (name, writer) => {
    for (const saved of SAVED) {
      for (const before of statesBeside(saved)) {
        const planned = decide(policy, saved, alive(before));
        if (planned !== 'written' && name !== 'none') {
          // The restore sends nothing, so there is no write to race with.
          continue;
        }
        const raced = alive(writer(before, saved));
        const cluster = new RegionFake({ onStep: (fake) => fake.writes === 1 && set(fake, raced) });
        cluster.nowMs = NOW_MS;
        set(cluster, before);
        const { counts, conflictKeys } = await restore(saved, cluster, policy);

        const outcome = planned === 'written' && policy !== 'replace' ? decide(policy, saved, raced) : planned;
        const left = outcome === 'written' ? saved : raced;
        const isConflict = outcome === 'kept' || (planned === 'written' && alive(before) !== undefined);
        const row = { saved, before };
        expect({
          row,
          content: cluster.content().map(({ value, expireAtMs }) => [fromUtf8(value), expireAtMs]),
          writes: cluster.writes,
          counts,
          conflictKeys: conflictKeys.map(fromUtf8),
        }).toEqual({
          row,
          content: left === undefined ? [] : [[left.value, left.expireAtMs ?? 0]],
          writes: Number(planned === 'written'),
          counts: {
            entries: 1,
            bytes: 8,
            expired: 0,
            same: 0,
            written: 0,
            kept: 0,
            deleted: 0,
            [outcome]: 1,
            writtenBytes: outcome === 'written' ? 8 : 0,
            conflicts: Number(isConflict),
          },
          conflictKeys: isConflict ? ['key'] : [],
        });
      }
    }
  });
});

describe('the command', () => {
  test.each([
    // Policy, what a concurrent writer puts, exit code, final value.
    ['refuse', 'theirs', 2, 'theirs'],
    ['refuse', 'saved', 0, 'saved'],
    ['keep', 'theirs', 0, 'theirs'],
    ['replace', 'theirs', 0, 'saved'],
    ['newer', 'theirs', 0, 'theirs'],
  ])('with %s and a concurrent put of "%s" exits with %i', async (policy, theirs, code, value) => {
    const dir = await backupOf(new World({ key: 'saved' }));
    const to: World = new World({}, 7n, () => to.regions.writes === 1 && to.regions.put(KEY, utf8(theirs)));
    expect(await to.run(['restore', dir, '--on-conflict', policy])).toMatchObject({ code });
    expect(to.content()).toEqual({ key: value });
  });

  test('writes only keys that are still absent', async () => {
    const dir = await backupOf(new World({ key: 'saved' }));
    const to = new World();
    const conditions: string[] = [];
    const write = to.regions.write.bind(to.regions);
    to.regions.write = (entries, options) => (conditions.push(options?.when ?? 'always'), write(entries, options));
    await to.run(['restore', dir]);
    expect(conditions).toEqual(['if-absent']);
  });

  test('sends an entry without expiry or revision as such, not with zeros', async () => {
    const saved = SAVED[1] as Version;
    const cluster = new RegionFake();
    const sent: unknown[] = [];
    cluster.write = (entries) => (sent.push(...entries), Promise.resolve([{ type: 'written' }]));
    await restore(saved, cluster, 'newer');
    expect(sent).toMatchObject([{ expireAtMs: undefined, revision: undefined }]);
  });

  test('lets nothing expire while the time of the cluster is unknown', async () => {
    const cluster = new RegionFake();
    cluster.nowMs = undefined;
    const { counts } = await restore(SAVED.at(-1) as Version, cluster, 'refuse');
    expect(counts).toMatchObject({ written: 1, expired: 0 });
  });

  test('leaves a key deleted that was put before its write and deleted after it', async () => {
    const cluster = new RegionFake({
      onStep: (fake) => set(fake, fake.writes === 1 && fake.reads === 1 ? SAVED[2] : undefined),
    });
    const { counts } = await restore(SAVED[0] as Version, cluster, 'keep');
    expect([cluster.content(), counts.written, counts.writtenBytes]).toEqual([[], 0, 0]);
  });

  test.each([1, 2, 3, 4, 10, 11])('names the first of %i conflicts', async (count) => {
    const keys = Array.from({ length: count }, (_, i) => `k${i + 10}`);
    const worldOf = (value: string): World => new World(Object.fromEntries(keys.map((key) => [key, value])));
    const dir = await backupOf(worldOf('saved'));
    const { code, stdout, stderr } = await worldOf('mine').run(['restore', dir, '--dry-run', '-o', 'json']);
    expect(code).toBe(3);
    expect(JSON.parse(stdout)).toMatchObject({ conflicts: count, kept: count, conflictKeys: keys.slice(0, 10) });
    // The directory has a random name, which can look like a key.
    expect(stderr.match(/(?<= )k\d\d/g)).toEqual(keys.slice(0, 3));
  });
});
