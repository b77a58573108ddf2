/** Archives a base and as many changes as it has entries. Restores that, and a backup of the result, each into an empty cluster. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { archiveStatus, restoreArchive } from '../../src/backup/index.ts';
import { listManifests } from '../../src/backup/archive/manifest-names.ts';
import { ArchiveReader } from '../../src/backup/archive/reader.ts';
import { formatBytes, MIB } from '../../src/base/units.ts';
import { median } from '../../src/cli/bench/report.ts';
import type { Braid } from '../../src/client/kv/kv.ts';
import { resultsOf } from '../../src/client/kv/batch.ts';
import { connect, connectAdmin } from '../../src/client/real.ts';
import { program, type Step, valuePool } from '../backup.ts';
import { startBraid } from '../braid-cluster.ts';
import { note } from '../report.ts';
import type { Row } from '../table/rows.ts';
import { appendChanges, keyOf, TENANTS, tenantPrefix } from './changes.ts';
import { type Context, counting, directoryAt, type Location, startArchiver } from './context.ts';

const BATCH_ENTRIES = 512;
const WRITERS = 8;
const ATTEMPTS_MAX = 5;

type Write = Parameters<Braid['writeMany']>[0] extends Iterable<infer One> ? One : never;

async function writeAll(db: Braid, count: number, writeOf: (i: number) => Write): Promise<void> {
  let next = 0;
  const write = async (): Promise<void> => {
    while (next < count) {
      let batch = Array.from({ length: Math.min(BATCH_ENTRIES, count - next) }, () => writeOf(next++));
      // On a busy machine, a leader can change while a write is in flight.
      for (let attempts = 1; batch.length > 0; attempts++) {
        const results = await resultsOf(db.writeMany(batch));
        batch = batch.filter((_, i) => results[i]?.type === 'failed');
        if (batch.length > 0 && attempts === ATTEMPTS_MAX) {
          throw new Error('the data set could not be written', {
            cause: results.find(({ type }) => type === 'failed'),
          });
        }
      }
    }
  };
  await Promise.all(Array.from({ length: WRITERS }, write));
}

async function takeBase({ directory, entries }: Context, archive: Location): Promise<void> {
  const valueOf = valuePool();
  await using cluster = await startBraid({ directory: join(directory, 'source') });
  await using db = await connect({ pd: cluster.pd, timeoutMs: 120_000 });
  await writeAll(db, entries, (i) => ({ type: 'put', key: keyOf(i, entries), value: valueOf(i) }));
  note('the entries are written');
  await using _archiver = await startArchiver(cluster.pd, archive);
  note('the base is complete');
}

/** @param backup gets a backup of the result */
async function restore(
  { directory }: Context,
  name: string,
  args: readonly string[],
  backup?: Location,
): Promise<Step> {
  const path = join(directory, 'target');
  rmSync(path, { recursive: true, force: true });
  await using cluster = await startBraid({ directory: path });
  const step = await program(name, ['restore', ...args, '--pd', cluster.pd, '--timeout', '2m'], 0);
  note(`${name}: ${step.seconds.toFixed(1)} s, ${formatBytes(step.peakBytes)}`);
  if (backup !== undefined) {
    await program('backup', ['backup', ...backup.args, '--pd', cluster.pd], 0);
  }
  return step;
}

async function countChanges({ store }: Location): Promise<number> {
  let count = 0;
  for await (const { changes } of (await ArchiveReader.open(store)).batches(0, Infinity)) {
    count += changes.length;
  }
  return count;
}

async function prefixRow({ directory }: Context, archive: Location): Promise<Row> {
  await using cluster = await startBraid({ directory: join(directory, 'prefix') });
  await using admin = await connectAdmin({ pd: cluster.pd, timeoutMs: 120_000 });
  const store = counting(archive.store);
  const { written } = await restoreArchive(admin, store, { to: 'latest', prefix: tenantPrefix(TENANTS / 2) });
  const baseBytes = (await archiveStatus(archive.store)).bases[0]?.bytes ?? 0;
  const [ofBase = 0, ofLog = 0] = ['.base', '.segment'].map((kind) => store.traffic.readBytes.get(kind));
  return {
    text: 'share of the base that the restore of 1 % of the keys reads',
    values: [(100 * ofBase) / baseBytes],
    unit: '%',
    goal: { atMost: 10 },
    detail: `${written} entries from ${formatBytes(ofBase)} of ${formatBytes(baseBytes)}, and from ${formatBytes(ofLog)} of changes`,
  };
}

export async function* restorePart(context: Context): AsyncIterable<Row> {
  const { data, newLocation } = context;
  const archive = data === undefined ? await newLocation() : directoryAt(join(data, `archive-${context.entries}`));
  const backup = await newLocation();
  if ((await listManifests(archive.store)).length === 0) {
    await takeBase(context, archive);
    await appendChanges(archive.store, context.entries);
    rmSync(join(context.directory, 'source'), { recursive: true });
  }
  yield await prefixRow(context, archive);
  const [ofArchive, ofBackup]: [Step[], Step[]] = [[], []];
  while (ofArchive.length < context.rounds) {
    const args = [...archive.args, '--to', 'latest'];
    ofArchive.push(await restore(context, 'archive', args, ofArchive.length === 0 ? backup : undefined));
    ofBackup.push(await restore(context, 'backup', backup.args));
  }
  const secondsOf = (steps: readonly Step[]): string => median(steps.map(({ seconds }) => seconds)).toFixed(1);
  yield {
    text: `restore of ${context.entries} entries and ${await countChanges(archive)} changes, against a backup of the result`,
    values: ofArchive.map(({ seconds }, i) => seconds / (ofBackup[i] as Step).seconds),
    unit: 'x',
    goal: { atMost: 2 },
    detail: `${secondsOf(ofArchive)} s and ${secondsOf(ofBackup)} s`,
  };
  yield {
    text: 'peak memory of that restore',
    values: ofArchive.map(({ peakBytes }) => peakBytes / MIB),
    unit: 'MiB',
    goal: { atMost: 512 },
    detail: `${formatBytes(Math.max(...ofBackup.map(({ peakBytes }) => peakBytes)))} for the backup`,
  };
}
