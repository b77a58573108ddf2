/** The keys of the part `restore`, and its changes. Through a cluster on two cores, a million changes take many minutes. */
import { type Base, hexRangeOf, type Manifest } from '../../src/backup/archive/manifest.ts';
import { ARCHIVE_DEFAULTS } from '../../src/backup/archive/run.ts';
import { type ArchivedChange, changeBytes, encodeBatch } from '../../src/backup/archive/segment.ts';
import { compactLog } from '../../src/backup/archive/upkeep.ts';
import { ArchiveWriter } from '../../src/backup/archive/writer.ts';
import { utf8 } from '../../src/base/bytes.ts';
import { FULL_RANGE } from '../../src/base/key-range.ts';
import { seededRandom } from '../../src/cli/bench/workload.ts';
import type { ObjectStore } from '../../src/objectstore/index.ts';
import { valuePool } from '../backup.ts';

export const TENANTS = 100;
const DELETE_SHARE = 0.1;

export const tenantPrefix = (tenant: number): string => `tenant/${String(tenant).padStart(2, '0')}/`;

export const keyOf = (i: number, entries: number): string =>
  tenantPrefix(Math.floor((i * TENANTS) / entries)) + String(i).padStart(12, '0');

/** Appends one change for each entry to a stopped archive, at random keys and in the batches of an archiver, and then a restore point. */
export async function appendChanges(store: ObjectStore, entries: number): Promise<void> {
  const [valueOf, random] = [valuePool(), seededRandom(2)];
  const writer = await ArchiveWriter.takeOver(store, 0, (newest) => newest as Manifest);
  const last = writer.draft.newest as NonNullable<Manifest['newest']>;
  const revisionOf = (i: number): bigint => BigInt(last.ts) + BigInt(i);
  const changeOf = (i: number): ArchivedChange => {
    const key = utf8(keyOf(Math.floor(random() * entries), entries));
    const content =
      random() < DELETE_SHARE
        ? ({ type: 'delete', value: utf8('') } as const)
        : ({ type: 'put', value: valueOf(entries + i) } as const);
    return { ...content, key, expireAtMs: 0, revision: revisionOf(i), number: 0, commitTs: 0n };
  };
  for (let i = 0; i < entries;) {
    const changes: ArchivedChange[] = [];
    for (let bytes = 0; i < entries && bytes < ARCHIVE_DEFAULTS.batchBytes;) {
      const change = changeOf(++i);
      changes.push(change);
      bytes += changeBytes(change);
    }
    const sequence = writer.draft.sequence + 1;
    const span = { firstSequence: sequence, lastSequence: sequence, firstPointMs: null, lastPointMs: null, level: 0 };
    await writer.put('segment', encodeBatch({ sequence, changes, points: [] }), (ref) =>
      writer.update({ segments: [...writer.draft.segments, { ...ref, ...span }], sequence }),
    );
    await compactLog(writer, ARCHIVE_DEFAULTS.log);
  }
  const { sequence, bases, points } = writer.draft;
  const newest = { ...last, untilMs: last.untilMs + 1 };
  const revisions = [[...hexRangeOf(FULL_RANGE), String(revisionOf(entries))] as const];
  writer.update({
    newest,
    points: [...points, { ...newest, revisions, sequence, base: (bases[0] as Base).name, isIdle: false }],
  });
  await writer.commit();
}
