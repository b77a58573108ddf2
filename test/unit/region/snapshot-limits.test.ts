/** The limits of snapshot transfers, on both sides. */
import { crc32 } from 'node:zlib';
import { describe, expect, test, vi } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { regionId } from '../../../src/base/ids.ts';
import { MIB } from '../../../src/base/units.ts';
import { encodeDataValue } from '../../../src/codec/data-value.ts';
import { isPairFrame, type StoredPair } from '../../../src/codec/pair-frame.ts';
import type { PeerMessage } from '../../../src/codec/peer-message.ts';
import {
  dataChunk,
  decodePairs,
  encodeSnapshotDescriptor,
  type StagingRecord,
  TransferHash,
} from '../../../src/codec/snapshot-record.ts';
import { dataKey } from '../../../src/engine/keyspace.ts';
import type { WriteBatch } from '../../../src/env/engine.ts';
import { NO_REVISION } from '../../../src/meta/revision.ts';
import type { RaftstoreConfig } from '../../../src/region/config.ts';
import type { SnapshotSource } from '../../../src/region/context.ts';
import { installRegion, recordInstall } from '../../../src/region/snapshot/install.ts';
import {
  type BeginVerdict,
  RECEIVER_IS_BUSY,
  SnapshotInbox,
  SnapshotReceiver,
} from '../../../src/region/snapshot/receive.ts';
import { SnapshotSender } from '../../../src/region/snapshot/send.ts';
import { StagingArea } from '../../../src/region/snapshot/staging-area.ts';
import { installs, putNormal, putRegion, stagingRecords } from '../../../src/storage/region-records.ts';
import { sketchRegion, StoreHarness, voter } from '../../support/store-harness.ts';
import { numbered, patch, someRegion, stub } from '../../support/stubs.ts';

/** Its key and value have 100 bytes together. */
function pairOf(key: string): StoredPair {
  const stored = dataKey(utf8(key));
  return [stored, encodeDataValue(new Uint8Array(100 - stored.length - encodeDataValue(utf8(''), 0).length), 0)];
}

test.each([
  [200, [2, 2, 1]],
  [199, [1, 1, 1, 1, 1]],
  [300, [3, 2]],
])('chunks of %i bytes hold %j pairs', async (chunkBytes, sizes) => {
  const s = await StoreHarness.open();
  const batch = s.engine.createBatch();
  numbered(5, (i) => batch.put(...pairOf(`k${i}`)));
  await s.wait(s.engine.write(batch));
  const close = vi.fn();
  const source = stub<SnapshotSource>({ region: someRegion(), close });
  const read = async (countMax: number): Promise<unknown[]> => {
    const found: unknown[] = [];
    for await (const chunk of new SnapshotSender({ engine: s.engine, source, chunkBytes })) {
      if (
        found.push(
          chunk.type === 'data' ? [isPairFrame(chunk.payload), decodePairs(chunk.payload).length] : chunk.sizeBytes,
        ) === countMax
      ) {
        break;
      }
    }
    return found;
  };
  expect(await s.wait(read(10))).toEqual([...sizes.map((size) => [true, size]), 500]);
  await s.wait(read(1));
  expect(close).toHaveBeenCalledTimes(2);
});

test('a sender reads only one page ahead of its chunks', async () => {
  const s = await StoreHarness.open();
  const batch = s.engine.createBatch();
  numbered(500, (i) => batch.put(...pairOf(`k${i}`)));
  await s.wait(s.engine.write(batch));
  const scan = vi.fn(s.engine.scan.bind(s.engine));
  patch(s.engine, { scan });
  const source = stub<SnapshotSource>({ region: someRegion(), close: () => {} });
  const sender = new SnapshotSender({ engine: s.engine, source, chunkBytes: 200 });
  await s.wait(sender.next());
  const pages = await Promise.all(scan.mock.results.map(({ value }) => value as ReturnType<typeof s.engine.scan>));
  expect(pages.filter(({ entries }) => entries.length > 0)).toHaveLength(1);
});

test.each([
  { chunks: 3, blocks: [] },
  { chunks: 17, blocks: [8, 8, 1] },
  { chunks: 8, blocks: [8] },
  { chunks: 5, bytes: MIB, blocks: [2, 2, 1] },
  { chunks: 4, bytes: 2 * MIB - 1, blocks: [2, 2] },
  { chunks: 3, records: 4_096, blocks: [2, 1] },
  { chunks: 2, records: 8_191, blocks: [2] },
])('a transfer is staged in blocks if the engine has them: %j', async ({ chunks, bytes = 1, records = 1, blocks }) => {
  const s = await StoreHarness.open();
  const staged: number[] = [];
  const blockOf = (_key: Uint8Array, pairs: readonly StoredPair[]): WriteBatch => {
    staged.push(pairs.length / records);
    return s.engine.createBatch();
  };
  patch(s.engine, { staging: blocks.length > 0 ? { blockOf, installBytesOf: () => 0 } : undefined });
  const area = new StagingArea(s.ctx, 1, someRegion());
  const pair = pairOf('k');
  for (let i = 0; i < chunks; i++) {
    await s.wait(
      area.add(
        new Uint8Array(bytes),
        numbered(records, () => pair),
      ),
    );
    expect(s.writes).toBe(s.submissions);
  }
  await s.wait(area.complete(0, 0));
  const record = stagingRecords.read(s.engine, 1);
  expect(staged).toEqual(blocks);
  expect([record?.chunks, record?.hasBlocks]).toEqual(blocks.length > 0 ? [blocks.length, true] : [chunks, undefined]);
});

describe('the inbox', () => {
  function announcing(id: number, start: string, end: string): PeerMessage {
    const region = sketchRegion({ id, start, end });
    const data = encodeSnapshotDescriptor({ snapshotId: 1, region, maxRevision: NO_REVISION });
    return stub({
      regionId: id,
      to: region.peers[0],
      body: { type: 'raft', message: { snapshot: { metadata: { index: 1 }, data } } },
    });
  }

  /** Two snapshots of 30 bytes together wait for their installation, and one from "a" to "m" is being received. */
  async function receiving(config: Partial<RaftstoreConfig> = {}) {
    const s = await StoreHarness.open({ regionMaxSizeBytes: 1_000, snapshotReceivesMax: 9, ...config });
    const discarded: number[] = [];
    const inbox = new SnapshotInbox(
      s.ctx,
      (id) => discarded.push(id),
      new Map([
        [8, 10],
        [9, 20],
      ]),
    );
    inbox.open(1);
    const { receiver } = inbox.begin(announcing(1, 'a', 'm')) as Extract<BeginVerdict, { type: 'accepted' }>;
    const setFree = (minority: number): unknown =>
      Object.assign(s.ctx.cluster.space, { measured: { allowances: { minority } } });
    return { s, inbox, receiver, discarded, setFree };
  }

  test.each<[string, PeerMessage, number?]>([
    ['accepted', announcing(2, 'm', ''), 2_030],
    ['refused', announcing(2, 'm', ''), 2_029],
    ['refused', announcing(2, 'l', '')],
    ['refused', announcing(1, 'm', '')],
    ['refused', { ...announcing(2, 'm', ''), regionId: regionId(3) }],
    ['refused', { ...announcing(2, 'm', ''), to: voter(21, 2) }],
    ['refused', patch(announcing(2, 'm', ''), { body: { message: { snapshot: null } } })],
    [
      'refused',
      patch(announcing(2, 'm', ''), { body: { message: { snapshot: { metadata: { index: 1 }, data: utf8('?') } } } }),
    ],
  ])('answers a second transfer with %s (%#)', async (type, message, free = Infinity) => {
    const { inbox, setFree } = await receiving();
    setFree(free);
    expect(inbox.begin(message).type).toBe(type);
  });

  test('long transfers leave a slot to the others', async () => {
    const { inbox, receiver } = await receiving({ snapshotReceivesMax: 4 });
    receiver.abort();
    const answers = [2_001, 2_001, 2_001, 2_001, 2_000, 1].map(
      (sizeBytes, i) => inbox.begin(announcing(i + 1, `k${i}`, `k${i}z`), sizeBytes).type,
    );
    expect(answers).toEqual(['accepted', 'accepted', 'accepted', 'refused', 'accepted', 'refused']);
  });

  test.each([
    [2_230, 100, 'accepted', undefined],
    [2_229, 100, RECEIVER_IS_BUSY, undefined],
    [99, 100, 'the disk has no space for the snapshot', 100],
    [-1, 0, 'the disk has no space for the snapshot', 0],
  ])('with %i free bytes, answers the announcement of %i with: %s', async (free, sizeBytes, answer, neededBytes) => {
    const { s, inbox, setFree } = await receiving();
    setFree(free);
    const verdict = inbox.begin(announcing(2, 'm', ''), sizeBytes);
    expect([verdict.type === 'refused' ? verdict.reason : verdict.type, s.ctx.cluster.space.takeNeed()]).toEqual([
      answer,
      neededBytes,
    ]);
  });

  test.each([
    [10_930, 'accepted'],
    [10_929, 'refused'],
  ])(
    'a large transfer claims only what it will still write: with %i free bytes, a small one is %s',
    async (free, type) => {
      const { s, inbox, receiver, setFree } = await receiving();
      receiver.abort();
      patch(s.engine, { staging: { installBytesOf: () => 10 } });
      const large = inbox.begin(announcing(1, 'a', 'm'), 10_000) as Extract<BeginVerdict, { type: 'accepted' }>;
      await s.wait(large.receiver.accept(dataChunk(0, [pairOf('b'), pairOf('c')])));
      setFree(free);
      // The rest is 9,800 bytes, the installations write 1,000 and 30, and the small one claims 100.
      expect(inbox.begin(announcing(2, 'm', ''), 50).type).toBe(type);
    },
  );

  test.each([
    [130, 'c', 'staged'],
    [129, 'c', 'refused'],
    [130, 'b', 'refused'],
    [130, 'm', 'refused'],
  ])('with %i free bytes, a second chunk with the key %s is %s', async (free, key, type) => {
    const { s, receiver, setFree } = await receiving();
    setFree(free);
    await s.wait(receiver.accept(dataChunk(0, [pairOf('b')])));
    expect((await s.wait(receiver.accept(dataChunk(1, [pairOf(key)])))).type).toBe(type);
  });

  test.each([
    [100, 10],
    [10, 50],
  ])('limits a payload by chunks of %i bytes and two entries of %i', async (snapshotChunkBytes, entrySizeMaxBytes) => {
    for (const [bytes, reason] of [
      [65_636, 'chunk 0 is corrupt'],
      [65_637, 'chunk 0 has 65637 bytes'],
    ] as const) {
      const { receiver } = await receiving({ snapshotChunkBytes, entrySizeMaxBytes });
      expect(await receiver.accept({ ...dataChunk(0, []), payload: new Uint8Array(bytes) })).toMatchObject({ reason });
    }
  });

  test.each([
    [{}, 'complete'],
    [{ keys: 1 }, 'refused'],
    [{ sizeBytes: 1 }, 'refused'],
    [{ digest: utf8('') }, 'refused'],
  ])('compares each total of the end chunk (%#)', async (wrong, type) => {
    const { s, receiver, discarded } = await receiving();
    const end = {
      type: 'end',
      sequence: 0,
      keys: 0,
      sizeBytes: 0,
      digest: new TransferHash().digest(),
      ...wrong,
    } as const;
    expect((await s.wait(receiver.accept(end))).type).toBe(type);
    receiver.abort();
    expect(discarded).toEqual(type === 'complete' ? [] : [1]);
  });

  test.each([
    [0, 'accepted'],
    [1, 'refused'],
  ])('with no spare space and %i bytes to install, a transfer is %s', async (bytes, type) => {
    const { s, setFree } = await receiving();
    const inbox = new SnapshotInbox(s.ctx, () => {}, new Map([[9, bytes]]));
    expect(inbox.begin(announcing(1, 'a', 'm'))).toMatchObject({ reason: 'the store is not ready' });
    inbox.open(1);
    setFree(0);
    expect(inbox.begin(announcing(1, 'a', 'm')).type).toBe(type);
  });

  test.each([
    ['cannot be read', utf8('?')],
    ['without keys', dataChunk(0, []).payload],
  ])('refuses an intact chunk: %s', async (reason, payload) => {
    const { receiver } = await receiving();
    const digest = Buffer.alloc(4);
    digest.writeUInt32LE(crc32(payload));
    expect(await receiver.accept({ type: 'data', sequence: 0, payload, digest })).toMatchObject({
      reason: expect.stringContaining(reason),
    });
  });

  test('limits the rate, reports the progress, and discards a chunk that is written after it has closed', async () => {
    const { s, inbox, receiver, discarded } = await receiving({ snapshotRateBytes: 100 });
    const startMs = s.clock.monoMs();
    await s.wait(receiver.accept(dataChunk(0, [pairOf('b')])));
    await s.wait(receiver.accept(dataChunk(1, [pairOf('c')])));
    const elapsedMs = Math.round(s.clock.monoMs() - startMs);
    expect(elapsedMs).toBeGreaterThan(900);
    expect(inbox.incoming).toEqual([{ regionId: 1, bytes: 200, elapsedMs }]);
    receiver.onStopped = vi.fn();
    const verdict = receiver.accept(dataChunk(2, [pairOf('d')]));
    await expect(s.wait(receiver.accept(dataChunk(3, [pairOf('e')])))).rejects.toThrow('simultaneously');
    inbox.close();
    expect([(await s.wait(verdict)).type, discarded]).toEqual(['refused', [1, 1]]);
    expect(receiver.onStopped).toHaveBeenCalledOnce();
  });
});

describe('an installation', () => {
  async function staged(hasBlocks: boolean) {
    const s = await StoreHarness.open();
    const region = sketchRegion({ id: 1, start: 'a', end: 'm' });
    const blocks: WriteBatch[] = [];
    const blockOf = (_key: Uint8Array, pairs: readonly StoredPair[]): WriteBatch => {
      pairs.forEach((pair) => blocks[blocks.push(s.engine.createBatch()) - 1]?.put(...pair));
      return s.engine.createBatch();
    };
    const passed: string[] = [];
    patch(s.ctx, {
      engine: { staging: hasBlocks ? { blockOf, installBytesOf: () => 0, load: () => blocks } : undefined },
      failpoints: { hit: (name: string) => void passed.push(name) },
    });
    const receiver = new SnapshotReceiver(new SnapshotInbox(s.ctx, () => {}, new Map()), 1, region, 1, 1);
    const hash = new TransferHash();
    for (const chunk of ['b', 'c'].map((key, i) => dataChunk(i, [pairOf(key)]))) {
      hash.add(chunk);
      await s.wait(receiver.accept(chunk));
    }
    await s.wait(receiver.accept({ type: 'end', sequence: 2, keys: 2, sizeBytes: 200, digest: hash.digest() }));
    const batch = s.engine.createBatch();
    putRegion(batch, { state: 'applying', region, mergeState: undefined });
    recordInstall(batch, region, stub({ stagingId: 1, region }));
    const install = async (): Promise<unknown> => {
      await s.wait(s.engine.write(batch));
      return s.wait(installRegion(s.ctx, region.id, stub({ checkpoint: () => {}, giveWay: async () => {} })));
    };
    return { s, batch, passed, install, record: stagingRecords.read(s.engine, 1) as StagingRecord };
  }

  test.each([false, true])(
    'copies every chunk, and passes the points at which tests crash it (blocks: %s)',
    async (hasBlocks) => {
      const { s, install, passed } = await staged(hasBlocks);
      expect(await install()).toMatchObject({ keys: 2 });
      expect([s.writes, stagingRecords.read(s.engine, 1), await s.keys()]).toEqual([
        s.submissions,
        undefined,
        ['b', 'c'],
      ]);
      expect(passed).toEqual(
        expect.arrayContaining([
          'snapshot::before-stage',
          'snapshot::after-stage',
          'install::before-wipe',
          'install::after-wipe',
          'install::after-chunk',
          'install::after-state',
        ]),
      );
    },
  );

  test.each<[string | undefined, (batch: WriteBatch, record: StagingRecord) => void]>([
    [undefined, (batch, { region }) => installs.delete(batch, region.id)],
    [undefined, (batch, { region }) => putNormal(batch, region)],
    ['is not complete', (batch) => stagingRecords.delete(batch, 1)],
    ['does not hold', (batch, record) => stagingRecords.put(batch, 1, { ...record, region: someRegion() })],
    ['2 keys instead of 3', (batch, record) => stagingRecords.put(batch, 1, { ...record, keys: 3 })],
  ])('does nothing or stops the store if its records disagree (%#)', async (reason, change) => {
    const { batch, record, install } = await staged(false);
    change(batch, record);
    expect(await install().catch(String)).toEqual(reason && expect.stringContaining(reason));
  });
});
