/**
 * A member of the bare pipeline: what a replicated put costs with the same libraries and without Raft. It syncs each frame
 * to its log and applies it afterwards. The member that is given followers answers when a majority has synced.
 *
 *   member.ts DIRECTORY [FOLLOWER...]
 */
import { EMPTY_BYTES } from '../../src/base/bytes.ts';
import { logIndex, regionId } from '../../src/base/ids.ts';
import { announceReady } from '../../src/cli/run/control.ts';
import { createLevelEngineFactory, dataKey, raftLogKey } from '../../src/engine/index.ts';
import type { StreamHandler } from '../../src/env/net.ts';
import { keepHeapHeadroom } from '../../src/env/real/heap-headroom.ts';
import { createGrpcNet } from '../../src/rpc/grpc/grpc-net.ts';
import { memoryShares } from '../../src/server/memory-budget.ts';
import { APPEND, forEachPut } from './frames.ts';
import { linkTo } from './link.ts';

const [path = '', ...addresses] = process.argv.slice(2);
const engine = await createLevelEngineFactory().open({ path, createIfMissing: true });
const net = createGrpcNet();
const followers = addresses.map((address) => linkTo(net, address));
const majority = Math.floor((followers.length + 1) / 2) + 1;
/** As in a store, what was applied goes to the disk with the next entry. */
let batch = engine.createBatch();
let index = 0;

const append: StreamHandler = (stream) => {
  stream.onMessage = (frame) => {
    const logKey = raftLogKey(regionId(1), logIndex(++index));
    batch.put(logKey, frame);
    const copies = [...followers.map((send) => send(frame)), engine.write(batch)];
    batch = engine.createBatch();
    let synced = 0;
    const count = (): void => {
      if (++synced === majority) {
        forEachPut(frame, (key, value) => batch.put(dataKey(key), value));
        batch.del(logKey);
        stream.send(EMPTY_BYTES);
      }
    };
    for (const copy of copies) {
      // A failure ends the process, and with it the measurement.
      void copy.then(count);
    }
  };
};

keepHeapHeadroom(memoryShares(0).heapHeadroomBytes);
process.once('disconnect', () => process.exit());
const { address } = await net.listen('127.0.0.1:0', { unary: new Map(), stream: new Map([[APPEND, append]]) });
announceReady({ type: 'ready', address, statusAddress: undefined, storeId: 0 });
