/** How much log a replica of a large region keeps, on its disk and in its memory. */
import { expect, test } from 'vitest';
import { storeId } from '../../../src/base/ids.ts';
import { evictCache } from '../../../src/region/log/evict.ts';
import { decideRetention } from '../../../src/region/log/retention.ts';
import { LogSize } from '../../../src/region/log/size.ts';
import { startCopy } from '../../../src/region/snapshot/catch-up.ts';
import { SpaceBudget } from '../../../src/region/write/space-budget.ts';
import { NO_FAILPOINTS } from '../../../src/env/failpoints.ts';
import { voter } from '../../support/store-harness.ts';
import { NOW_MS, recordedReplica } from './recorded-replica.ts';

/** The region has ten times the largest usual size. */
function largeLeader(electedAtMs: number, space = new SpaceBudget()) {
  const config = { regionMaxSizeBytes: 100, logGcSizeLimitBytes: 50 };
  const { replica } = recordedReplica({ electedAtMs, size: { bytes: 1_000, storedBytes: 1_000 }, ctx: { config } });
  Object.assign(replica.ctx.cluster, { space });
  Object.assign(replica.storage, { logSize: new LogSize(6, 10) });
  return replica;
}

test.each([
  [2_499, 0],
  [2_500, Infinity],
])('%i ms after its election, a leader keeps the entries after %d', (ageMs, neededAfter) => {
  expect(decideRetention(largeLeader(NOW_MS - ageMs)).neededAfter).toBe(neededAfter);
});

test.each([
  [301, false, 500],
  [300, false, 50],
  [300, true, 500],
])('if a follower has %i bytes of space (it is catching up: %s), the limit is %i', (bytes, isCopy, limitBytes) => {
  const space = new SpaceBudget();
  space.noteOthers(new Map([[storeId(2), bytes]]));
  const replica = largeLeader(0, space);
  if (isCopy) {
    startCopy(replica, voter(12, 2), 8);
  }
  expect(decideRetention(replica).limitBytes).toBe(limitBytes);
});

test.each([
  [100, 9],
  [101, 19],
])(
  'a cache of %i bytes, with a limit of 100, drops the entries up to %i, but none that is not durable',
  (bytes, index) => {
    const { replica, calls } = recordedReplica({
      storage: { cache: { bytes } },
      node: { stableIndex: 20, lastIndex: 30, matchedByAll: 30 },
      ctx: { config: { entryCacheMaxBytes: 100 } },
    });
    Object.assign(replica.ctx, { failpoints: NO_FAILPOINTS });
    evictCache(replica);
    expect(calls('evictTo')).toEqual([[index]]);
  },
);
