/**
 * Whatever a caller hands to a store is refused or applied: everything is answered, no store stops, then or when it reads
 * its log again, and the region goes on taking writes.
 */
import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { peerId, regionId, type storeId } from '../../src/base/ids.ts';
import type { WriteOp } from '../../src/codec/command.ts';
import { EXPIRY_MS_MAX } from '../../src/codec/data-value.ts';
import type { PeerChange } from '../../src/meta/heartbeat.ts';
import type { Peer, Region } from '../../src/meta/region.ts';
import { asRevision } from '../../src/meta/revision.ts';
import type { AdminRequestBody, RequestHeader } from '../../src/region/messages.ts';
import { StoreCluster } from '../sim/store-cluster.ts';
import { runsOf } from '../support/replay.ts';

const KEY_MAX_BYTES = 64;
const ENTRY_MAX_BYTES = 4_096;
const CONFIG = {
  keySizeMaxBytes: KEY_MAX_BYTES,
  entrySizeMaxBytes: ENTRY_MAX_BYTES,
  proposalBatchOpsMax: 4,
  proposalBatchBytesMax: 512,
  mailboxLimit: 8,
  splitCheckMs: 60_000,
};

/** Numbers that nobody means. */
const absurd = fc.constantFrom(
  Number.NaN,
  Number.POSITIVE_INFINITY,
  -1,
  -0,
  0,
  0.5,
  2 ** 31,
  2 ** 32 + 1,
  2 ** 48 - 1,
  2 ** 48,
  2 ** 48 + 7,
  2 ** 52,
  2 ** 53,
  1e300,
);
const moment = fc.oneof(absurd, fc.constantFrom(0, 1, 1_800_000_000_000));
const key = fc.oneof(
  fc.constantFrom('', 'a', 'b', 'm', 'z').map(utf8),
  fc.uint8Array({ maxLength: 4 }),
  fc.constantFrom(KEY_MAX_BYTES, KEY_MAX_BYTES + 1, 2 * ENTRY_MAX_BYTES).map((n) => new Uint8Array(n).fill(98)),
);
const value = fc.oneof(
  fc.uint8Array({ maxLength: 4 }),
  fc.constantFrom(600, ENTRY_MAX_BYTES, 3 * ENTRY_MAX_BYTES).map((n) => new Uint8Array(n)),
);

const op: fc.Arbitrary<WriteOp> = fc.oneof(
  fc.record({ type: fc.constant('put' as const), key, value, expireAtMs: moment }),
  fc.record({ type: fc.constant('delete' as const), key }),
  fc.record({ type: fc.constant('delete-range' as const), range: fc.record({ start: key, end: key }) }),
  fc.record({
    type: fc.constant('compare-and-swap' as const),
    key,
    expected: fc.option(value, { nil: undefined }),
    value,
    expireAtMs: moment,
    deletes: fc.boolean(),
    nowMs: moment,
  }),
  fc.record({ type: fc.constant('expire' as const), key, expireAtMs: moment }),
  fc.record({
    type: fc.constant('check' as const),
    key,
    expects: fc.oneof(
      fc.record({ type: fc.constant('absent' as const) }),
      fc.record({ type: fc.constant('value' as const), value }),
      fc.record({
        type: fc.constant('revision' as const),
        revision: fc.bigInt({ min: -(2n ** 65n), max: 2n ** 65n }).map(asRevision),
      }),
    ),
    nowMs: moment,
  }),
);

/** One that is refused takes all others of its request with it, so many come alone. */
const ops = fc.oneof(
  op.map((one) => [one]),
  fc.array(op, { maxLength: 10 }),
);

const anyPeer: fc.Arbitrary<Peer> = fc.record({
  id: fc.oneof(absurd, fc.constantFrom(1, 2, 3, 50_000)).map((n) => n as ReturnType<typeof peerId>),
  // Stores that could exist do exist: whether a replica ever starts there is not this test's question.
  storeId: fc
    .oneof(
      absurd.filter((n) => !(Number.isSafeInteger(n) && n > 0 && n < 2 ** 52)),
      fc.constantFrom(1, 2, 3, 4),
    )
    .map((n) => n as ReturnType<typeof storeId>),
  role: fc.constantFrom('voter' as const, 'learner' as const),
});
const anyChange: fc.Arbitrary<PeerChange> = fc.record({
  type: fc.constantFrom('add-voter' as const, 'add-learner' as const, 'remove' as const),
  peer: anyPeer,
});

type Body = (region: Region) => AdminRequestBody;
const admin: fc.Arbitrary<Body> = fc.oneof(
  fc.array(key, { maxLength: 4 }).map(
    (keys): Body =>
      () => ({ type: 'split', keys }),
  ),
  fc.constant<Body>(() => ({ type: 'split', keys: Array.from({ length: 3_000 }, (_, i) => utf8(`k${10_000 + i}`)) })),
  fc.constant<Body>(() => ({ type: 'half-split' })),
  fc.array(anyChange, { maxLength: 3 }).map(
    (changes): Body =>
      () => ({ type: 'change-peer', changes }),
  ),
  anyPeer.map(
    (peer): Body =>
      () => ({ type: 'transfer-leader', peer }),
  ),
  fc
    .record({
      id: fc.oneof(absurd, fc.constantFrom(1, 2)),
      version: absurd,
      peers: fc.array(anyPeer, { maxLength: 3 }),
    })
    .map(
      ({ id, version, peers }): Body =>
        (region) => ({
          type: 'merge',
          target: { ...region, id: id as Region['id'], epoch: { confVer: 1, version }, peers },
        }),
    ),
  absurd.map(
    (index): Body =>
      () => ({ type: 'compact-log', index }),
  ),
  fc.constant<Body>(() => ({ type: 'compute-hash' })),
);

/** Whether the request asks for nothing that must not stay: a longer key, or a later end than can be stored. */
function maySucceed(one: Request, region: Region): boolean {
  if (one.type === 'admin') {
    const body = one.body(region);
    return body.type !== 'split' || body.keys.every((border) => border.length <= KEY_MAX_BYTES);
  }
  return one.ops.every(
    (each) =>
      (each.type !== 'put' && each.type !== 'compare-and-swap') ||
      (each.expireAtMs <= EXPIRY_MS_MAX && (each.key.length <= KEY_MAX_BYTES || 'deletes' in each)),
  );
}

const header = fc.oneof(
  { weight: 9, arbitrary: fc.constant<Partial<RequestHeader>>({}) },
  { weight: 1, arbitrary: absurd.map((term) => ({ term })) },
  { weight: 1, arbitrary: absurd.map((deadlineMonoMs) => ({ deadlineMonoMs })) },
);

type Request =
  | { readonly type: 'write'; readonly header: Partial<RequestHeader>; readonly ops: readonly WriteOp[] }
  | { readonly type: 'admin'; readonly body: Body };

const request: fc.Arbitrary<Request> = fc.oneof(
  {
    weight: 3,
    arbitrary: fc.record({ type: fc.constant('write' as const), header, ops }),
  },
  { weight: 1, arbitrary: fc.record({ type: fc.constant('admin' as const), body: admin }) },
);

it('answers every request, however absurd, and goes on', async () => {
  await fc.assert(
    fc.property(
      // What arrives in one turn; ids as the placement service gives them.
      fc.array(fc.array(request, { minLength: 1, maxLength: 12 }), { minLength: 1, maxLength: 3 }),
      fc.option(absurd, { nil: undefined, freq: 5 }),
      async (turns, strangeId) => {
        const c = await StoreCluster.start({ seed: 1, stores: 4, config: CONFIG });
        await c.mustPut('m', '1');
        if (strangeId !== undefined) {
          c.nextId = () => strangeId;
        }
        let waiting = 0;
        const wronglyDone: Request[] = [];
        for (const requests of turns) {
          await c.until('a leader', () => c.regionOf('m') !== undefined);
          const region = c.regionOf('m') as Region;
          const store = c.leaderStore(region.id) as number;
          const peer = region.peers.find((one) => one.storeId === store);
          c.machine(store).clock.deliver(() => {
            for (const one of requests) {
              waiting++;
              const answered = ({ type }: { readonly type: string }): void => {
                waiting--;
                if (type === 'ok' && !maySucceed(one, region)) {
                  wronglyDone.push(one);
                }
              };
              if (one.type === 'write') {
                const given = { regionId: region.id, epoch: region.epoch, peerId: peer?.id ?? peerId(1), term: 0 };
                const deadlineMonoMs = c.machine(store).clock.monoMs() + 5_000;
                c.store(store).write({
                  header: { ...given, deadlineMonoMs, ...one.header },
                  ops: one.ops,
                  respond: answered,
                });
              } else {
                const body = one.body(region);
                c.store(store).admin({ regionId: regionId(region.id), epoch: region.epoch, body, respond: answered });
              }
            }
          }, 'requests');
          await c.advance(100);
        }
        await c.until('all answers', () => waiting === 0);
        expect(wronglyDone).toEqual([]);
        for (const id of [1, 2, 3, 4]) {
          expect(c.failStops).toEqual([]);
          c.crash(id);
          await c.restart(id);
        }
        await c.mustPut('m', '2');
        expect(await c.mustGet('m')).toBe('2');
        expect(c.failStops).toEqual([]);
      },
    ),
    { numRuns: runsOf(60) },
  );
});
