/** How the offline commands open a database, and what a recovery writes beside it. */
import { appendFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { encodeStoreIdent } from '../../../src/codec/raft-records.ts';
import { storeIdentKey } from '../../../src/engine/keyspace.ts';
import { createLevelEngineFactory } from '../../../src/engine/level/level-engine.ts';
import { NO_REVISION } from '../../../src/meta/revision.ts';
import { directoryKind, openStoreForWriting, requireIdent } from '../../../src/offline/data-directory.ts';
import { FrozenCopy } from '../../../src/offline/frozen-copy.ts';
import type { RegionPlan } from '../../../src/offline/recover-plan.ts';
import { BACKUP_FILE, carryOut, recoveredBefore } from '../../../src/offline/recover-write.ts';
import { readRegion } from '../../../src/storage/store-content.ts';
import { initialApplyState } from '../../../src/region/log/storage.ts';
import { inBatch, instantEngine } from '../../support/instant-engine.ts';
import { type Partly, patch, someRegion, stub } from '../../support/stubs.ts';

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'braid-directories-'));
});
afterEach(() => rmSync(directory, { recursive: true, force: true }));

test.each([
  [['db'], 'not the data directory'],
  [['CURRENT'], 'no manifest'],
  [['store-2', 'store-1'], 'several processes'],
])('a directory with the files %j is refused', async (names, text) => {
  names.forEach((name) => writeFileSync(join(directory, name), ''));
  await expect(directoryKind(directory)).rejects.toThrow(text);
  await expect(directoryKind(join(directory, names[0]!))).rejects.toMatchObject({
    message: expect.stringContaining('not a directory'),
    cause: { code: 'ENOTDIR' },
  });
});

test('the database must name the same store and the same cluster as its directory', async () => {
  const [engine, ident] = [await instantEngine(), { clusterId: 7n, storeId: 1 }];
  await expect(requireIdent('d', ident, engine)).rejects.toThrow('is of no store');
  await inBatch(engine, (batch) => batch.put(storeIdentKey(), encodeStoreIdent(ident)));
  await requireIdent('d', ident, engine);
  for (const other of [{ storeId: 2 }, { clusterId: 8n }]) {
    await expect(requireIdent('d', { ...ident, ...other }, engine)).rejects.toThrow('is of store 1 of cluster 7');
  }
});

test('a copy without its lock file can be read, and its files are counted', async () => {
  const engine = await createLevelEngineFactory().open({ path: directory, createIfMissing: true });
  await inBatch(engine, (batch) => batch.put(storeIdentKey(), utf8('1')));
  await engine.close();
  rmSync(join(directory, 'LOCK'));
  ['900.ldb', '901.ldb'].forEach((name) => writeFileSync(join(directory, name), '123'));
  await using copy = await FrozenCopy.open(directory);
  expect(copy.files).toMatchObject({ tables: 2, tableBytes: 6, logs: [{ name: expect.stringMatching(/\.log$/) }] });
  expect(await copy.engine.get(storeIdentKey())).toHaveLength(1);
  await expect(openStoreForWriting(directory)).rejects.toThrow('PD member');
});

describe('a recovery', () => {
  async function write(changes: Partly<RegionPlan>, reason?: string) {
    const [engine, region] = [await instantEngine(), someRegion()];
    const facts = {
      local: { state: 'normal', region },
      apply: initialApplyState(NO_REVISION),
      raft: { peerId: 11, term: 8, vote: 12, commit: 6, lastIndex: 20 },
      log: { lastIndex: 20, lastTerm: 7 },
    } as const;
    const plan = stub<RegionPlan>({
      region,
      facts,
      peer: region.peers[0],
      chosen: { directory },
      action: { type: 'recover', after: region },
    });
    const now = engine.write.bind(engine);
    engine.write = (batch) => new Promise(setImmediate).then(() => now(batch));
    const isChanged = await carryOut(engine, patch(plan, changes), { at: new Date(0), reason });
    return { isChanged, facts: await readRegion(engine, region.id) };
  }

  test.each<[Partly<RegionPlan>, object | undefined]>([
    [{}, { raft: { term: 1_008, vote: 0, lastIndex: 20 } }],
    [{ facts: { raft: { peerId: 99 } } }, { raft: { peerId: 11, lastIndex: 5 } }],
    [{ facts: { raft: { lastIndex: 0 } } }, { raft: { lastIndex: 5 } }],
    [
      { action: { type: 'start-first', commitsLog: true } },
      { raft: { term: 8, commit: 20 }, apply: { commitIndex: 20, commitTerm: 7 } },
    ],
    [
      { action: { type: 'start-first', commitsLog: true, commitsTo: { index: 9, term: 6 } } },
      { raft: { commit: 9 }, apply: { commitIndex: 9, commitTerm: 6 } },
    ],
    [{ action: { type: 'start-first', commitsLog: false } }, undefined],
    [{ facts: { local: undefined } }, undefined],
    [{ facts: { apply: undefined } }, undefined],
    [{ peer: undefined }, undefined],
  ])('writes the records of its action (%#)', async (changes, facts) => {
    expect(await write(changes)).toMatchObject({ isChanged: facts !== undefined, facts });
  });

  test('is remembered only by a complete line that reduced a region', async () => {
    await write({
      region: { id: 3 },
      action: { type: 'start-first', commitsLog: true, commitsTo: { index: 9, term: 6 } },
    });
    await write({}, 'fire');
    const path = join(directory, BACKUP_FILE);
    expect(
      readFileSync(path, 'utf8')
        .trim()
        .split('\n')
        .map((line): unknown => JSON.parse(line)),
    ).toMatchObject([
      { reason: null, commits: 9 },
      { reason: 'fire', after: expect.any(String) },
    ]);
    appendFileSync(path, '{"at":"","action":"recover","regionId":4,');
    expect([...(await recoveredBefore(directory))]).toEqual([2]);
  });
});
