/** What meets in one round of a store: writes in front of a command that was checked without them, a lead that ends. */
import { describe, expect } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { logIndex } from '../../src/base/ids.ts';
import type { WriteOp } from '../../src/codec/command.ts';
import { decodeEntry, decodeRaftCommand } from '../../src/codec/raft-records.ts';
import { raftLogKey } from '../../src/engine/index.ts';
import type { Peer, Region } from '../../src/meta/region.ts';
import { newMessage } from '../../src/raft/message.ts';
import { MsgType } from '../../src/raft/types.ts';
import type { AdminRequestBody } from '../../src/region/messages.ts';
import type { Ticket } from './support/requests.ts';
import { scenario } from './support/scenario.ts';

const ENTRY_MAX_BYTES = 8_192;

describe('large writes in the round of a merge', () => {
  for (const targetLeader of [1, 2]) {
    scenario(
      `count for the gap, whoever leads the target (store ${targetLeader})`,
      { config: { entrySizeMaxBytes: ENTRY_MAX_BYTES, proposalBatchBytesMax: ENTRY_MAX_BYTES / 2 } },
      async (s) => {
        const { left, right } = await s.twoRegions();
        await s.lead(right, targetLeader);
        await s.cluster.settle();
        // The first is in the log when the merge is looked at, the second still waits for the end of the round. Either
        // alone fits into CommitMerge.
        const keys = ['b', 'c'];
        const heal = s.cut(left, 3);
        const value = 'x'.repeat(ENTRY_MAX_BYTES * 0.7);
        const writes = keys.map((key) => s.askWrite(1, s.region(left), key, value));
        const merge = s.askAdmin(1, s.region(left), { type: 'merge', target: s.region(right) });
        expect(await s.answer(merge)).toBe('EntriesTooLarge');
        heal();
        for (const [i, write] of writes.entries()) {
          expect(await s.answer(write)).toBe('ok');
          s.expectRow(keys[i] as string, value);
        }
        await s.mergeAway(left, right);
      },
    );
  }

  scenario('do not hold up a merge that was prepared under a larger limit', {}, async (s) => {
    const { left, right } = await s.twoRegions();
    // The leader of the target shares its store with a follower of the source, which carries all that anybody may lack.
    await s.lead(right, 2);
    await s.cluster.settle();
    const heal = s.cut(left, 3);
    const value = 'x'.repeat(ENTRY_MAX_BYTES);
    await s.put('b', value);
    const release = await s.prepareHeld(left, right);
    heal();
    Object.assign(s.cluster.config, { entrySizeMaxBytes: ENTRY_MAX_BYTES / 2 });
    release();
    await s.gone(left);
  });
});

scenario('a range is deleted by an entry that does nothing else', {}, async (s) => {
  const { cluster } = s;
  const region = cluster.regionOf('b') as Region;
  const key = utf8('b');
  const requests: readonly WriteOp[] = [
    { type: 'put', key, value: utf8('1'), expireAtMs: 0 },
    { type: 'delete-range', range: { start: key, end: utf8('c') } },
    { type: 'put', key, value: utf8('2'), expireAtMs: 0 },
  ];
  const answers = await cluster.run(Promise.all(requests.map((op) => cluster.writeOnce([op], 'b'))));
  expect(answers.map(({ type }) => type)).toEqual(['ok', 'ok', 'ok']);
  await cluster.settle();
  const { engine } = cluster.machine(1);
  const { lastIndex } = s.status(1, region) as { readonly lastIndex: number };
  const written: string[][] = [];
  for (let i = 1; i <= lastIndex; i++) {
    const bytes = engine?.getSync(raftLogKey(region.id, logIndex(i)));
    const entry = bytes === undefined ? undefined : decodeEntry(bytes);
    const command = entry === undefined || entry.data.length === 0 ? undefined : decodeRaftCommand(entry.data);
    if (command?.type === 'write') {
      written.push(command.ops.map(({ type }) => type));
    }
  }
  expect(written.filter((types) => types.includes('delete-range'))).toEqual([['delete-range']]);
  s.expectRow('b', '2');
});

describe('a request in the round in which the lead ends', () => {
  const bodies: readonly ((region: Region, other: Region) => AdminRequestBody)[] = [
    () => ({ type: 'split', keys: [utf8('c')] }),
    () => ({ type: 'half-split' }),
    (region) => ({ type: 'change-peer', changes: [{ type: 'remove', peer: region.peers[2] as Peer }] }),
    (region) => ({ type: 'transfer-leader', peer: region.peers[2] as Peer }),
    (_, target) => ({ type: 'merge', target }),
    () => ({ type: 'compact-log', index: 6 }),
    () => ({ type: 'compute-hash' }),
  ];

  for (const what of ['write', 'read', ...bodies.map((_, i) => i)] as const) {
    scenario(`is told in so many words that somebody else leads (${what})`, {}, async (s) => {
      const { cluster } = s;
      const { left: region, right } = await s.twoRegions();
      const [self, next] = [s.peerOn(region, 1), s.peerOn(region, 2)];
      const term = s.status(1, region)?.term ?? 0;
      let ticket: Ticket | undefined;
      cluster.machine(1).clock.deliver(() => {
        cluster.store(1).receive({
          regionId: region.id,
          from: next,
          to: self,
          epoch: region.epoch,
          range: undefined,
          body: { type: 'raft', message: newMessage(MsgType.Heartbeat, self.id, next.id, term + 1) },
        });
        if (what === 'write') {
          ticket = s.askWrite(1, region, 'a', 'new');
        } else if (what === 'read') {
          // Long after the last confirmation of the lease.
          ticket = s.askRead(1, region, 'a');
        } else {
          ticket = s.askAdmin(1, region, (bodies[what] as (typeof bodies)[number])(region, right));
        }
      }, 'together');
      await cluster.until('an answer', () => (ticket?.answers.length ?? 0) > 0);
      expect(ticket?.answers).toEqual(['not-leader']);
    });
  }
});
