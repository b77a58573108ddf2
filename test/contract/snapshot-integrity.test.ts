/** A flipped bit is found at every stage of a snapshot's way from one LevelDB engine to another. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { encodeDataValue } from '../../src/codec/data-value.ts';
import type { SnapshotPart } from '../../src/codec/peer-wire.ts';
import type { SnapshotChunk } from '../../src/codec/snapshot-record.ts';
import { dataKey } from '../../src/engine/keyspace.ts';
import type { WriteBatch } from '../../src/env/engine.ts';
import { ClusterView } from '../../src/region/cluster-view.ts';
import { DEFAULT_RAFTSTORE_CONFIG } from '../../src/region/config.ts';
import type { SnapshotSource, StoreContext } from '../../src/region/context.ts';
import { SnapshotInbox, SnapshotReceiver } from '../../src/region/snapshot/receive.ts';
import { SnapshotSender } from '../../src/region/snapshot/send.ts';
import { loadStaged } from '../../src/region/snapshot/staging-area.ts';
import { peerMethods } from '../../src/rpc/services/peer.ts';
import { stagingRecords } from '../../src/storage/region-records.ts';
import { EngineBench } from '../support/engine-bench.ts';
import { ManualClock } from '../support/manual-clock.ts';
import { someRegion, stub } from '../support/stubs.ts';

const WIRE = peerMethods.snapshot.request;
const ROWS = [20, 600, 20].map(
  (bytes, i) => [dataKey(utf8(`k${i}`)), encodeDataValue(new Uint8Array(bytes).fill(i), 0)] as const,
);

function flip(bytes: Uint8Array, bit: number): Uint8Array {
  const copy = Buffer.from(bytes);
  copy[bit >> 3]! ^= 1 << (bit & 7);
  return copy;
}

/** The last bytes of the first value file belong to the large value. */
function corruptValueFile({ path }: EngineBench): void {
  const file = join(path, '000001.values');
  const bytes = readFileSync(file);
  writeFileSync(file, flip(bytes, 8 * (bytes.length - 100)));
}

async function loaded(): Promise<EngineBench> {
  const bench = await EngineBench.open();
  await bench.write(ROWS);
  return bench;
}

async function chunksOf({ engine }: EngineBench): Promise<SnapshotChunk[]> {
  const source = stub<SnapshotSource>({ region: someRegion(), close: () => {} });
  const chunks: SnapshotChunk[] = [];
  for await (const chunk of new SnapshotSender({ engine, source, chunkBytes: 4_096 })) {
    chunks.push(chunk);
  }
  return chunks;
}

const onWire = (chunk: SnapshotChunk): Uint8Array => Buffer.concat(WIRE.encodeParts!({ type: 'chunk', chunk }));

/** Returns whether the messages were staged as a complete snapshot. */
async function receive({ engine }: EngineBench, messages: readonly Uint8Array[]): Promise<boolean> {
  const clock = new ManualClock();
  const cluster = new ClusterView(clock);
  const write = (batch: WriteBatch, done: () => void): void => void engine.write(batch).then(done);
  const failpoints = { hit: () => undefined };
  const ctx = stub<StoreContext>({ engine, write, clock, cluster, failpoints, config: DEFAULT_RAFTSTORE_CONFIG });
  const receiver = new SnapshotReceiver(new SnapshotInbox(ctx, () => {}, new Map()), 1, someRegion(), 1, 1);
  let verdict = '';
  for (const bytes of messages) {
    let part: SnapshotPart;
    try {
      part = WIRE.decode(bytes);
    } catch {
      return false;
    }
    verdict = part.type === 'chunk' ? (await receiver.accept(part.chunk)).type : 'refused';
  }
  return verdict === 'complete';
}

async function install({ engine }: EngineBench): Promise<void> {
  for (const batch of (await loadStaged(engine, [1, 0], stagingRecords.read(engine, 1)!))!) {
    await engine.write(batch);
  }
}

const read = ({ engine }: EngineBench) => engine.getMany(ROWS.map(([key]) => key));

test('the sender finds corruption on its disk', async () => {
  const from = await loaded();
  corruptValueFile(from);
  await expect(chunksOf(from)).rejects.toMatchObject({ code: 'Corruption' });
});

test("the receiver finds a chunk that changed in the sender's memory", async () => {
  const [data, end] = (await chunksOf(await loaded())) as [Extract<SnapshotChunk, { type: 'data' }>, SnapshotChunk];
  const changed = { ...data, payload: flip(data.payload, 8 * 300) };
  expect(await receive(await EngineBench.open(), [changed, end].map(onWire))).toBe(false);
});

test('the receiver finds every flipped bit and every truncation on the wire', async () => {
  const messages = (await chunksOf(await loaded())).map(onWire);
  const to = await EngineBench.open();
  const accepted: string[] = [];
  for (const [i, bytes] of messages.entries()) {
    for (let bit = 0; bit < 8 * bytes.length; bit++) {
      const truncated = bit % 8 === 0 ? [bytes.subarray(0, bit / 8)] : [];
      for (const changed of [flip(bytes, bit), ...truncated]) {
        if (await receive(to, messages.with(i, changed))) {
          accepted.push(`bit ${bit} of message ${i}`);
        }
      }
    }
  }
  expect([accepted, await receive(to, messages)]).toEqual([[], true]);
});

test("corruption on the receiver's disk is found by the installation, and later by each read", async () => {
  const to = await EngineBench.open();
  await receive(to, (await chunksOf(await loaded())).map(onWire));
  corruptValueFile(to);
  await expect(install(to)).rejects.toMatchObject({ code: 'Corruption' });
  // The second flip restores the bit.
  corruptValueFile(to);
  await install(to);
  expect((await read(to)).map((value) => Buffer.from(value!))).toEqual(ROWS.map(([, value]) => Buffer.from(value)));
  await to.restart();
  corruptValueFile(to);
  await expect(read(to)).rejects.toMatchObject({ code: 'Corruption' });
});
