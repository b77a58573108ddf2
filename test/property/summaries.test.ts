/** What memory summarizes by a minimum or a maximum, against models that keep every input. Inputs collide and arrive out of order. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { EMPTY_BYTES, utf8 } from '../../src/base/bytes.ts';
import { FULL_RANGE } from '../../src/base/key-range.ts';
import { OpenReaders } from '../../src/client/core/open-readers.ts';
import { countRanges, tallyOf } from '../../src/client/kv/count.ts';
import { toleratingRenewals } from '../../src/client/txn/commit-plan.ts';
import { ReadSet } from '../../src/client/txn/read-set.ts';
import { encodeKeyState, encodeOutcome, type KeyState, NO_STATE } from '../../src/codec/txn-records.ts';
import { keyStateKey, outcomeKey } from '../../src/engine/keyspace.ts';
import { createRng } from '../../src/env/rng.ts';
import { lastExpiryOf } from '../../src/kv/lock/claims.ts';
import { Readers } from '../../src/pd/gc/readers.ts';
import { earlyByMs } from '../../src/region/txn/write-time.ts';
import { HighestByKey } from '../../src/storage/highest-by-key.ts';
import { StateIndex } from '../../src/storage/state-index.ts';
import { inBatch, instantEngine } from '../support/instant-engine.ts';
import { numbered, stub } from '../support/stubs.ts';

const KEYS = ['a', 'b', 'c', 'd', 'e'];
const TIMESTAMPS = numbered(14, BigInt);
const RUNS = { numRuns: 200 };
const LOCK = {
  type: 'put',
  startTs: 1n,
  primary: EMPTY_BYTES,
  ttlMs: 1,
  minCommitTs: 0n,
  txnSize: 1,
  isAsync: false,
  secondaries: [],
  value: EMPTY_BYTES,
  valueTtlMs: 0,
} as const;

const anyKey = fc.constantFrom(...KEYS);
const anyTs = fc.bigInt(1n, 12n);
const some = <T>(item: fc.Arbitrary<T>) => fc.array(item, { minLength: 1, maxLength: 12 });

test('a bound is at least the highest timestamp of its key, and at most that of all keys', async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 1, max: 3 }), some(fc.tuple(anyKey, anyTs)), (slots, inputs) => {
      const highest = new HighestByKey(slots);
      inputs.forEach(([key, ts]) => highest.raise(key, ts));
      for (const [key, ts] of inputs) {
        const bound = highest.boundOf(key);
        expect([bound >= ts, inputs.some(([, other]) => other === bound)]).toEqual([true, true]);
      }
    }),
    RUNS,
  );
});

test('the state index never hides a lock, a change, a commit or an outcome', async () => {
  const write = fc.record({
    key: anyKey,
    ts: anyTs,
    type: fc.constantFrom('change', 'change', 'touch', 'lock', 'forget', 'outcome'),
  });
  const capacity = fc.record({
    changeBytes: fc.constantFrom(130, 400, 2_000),
    lockBytes: fc.constantFrom(200, 2_000),
    slots: fc.integer({ min: 1, max: 3 }),
  });
  const proofs = { unsettled: 0, quiet: 0, outcomes: 0 };
  await fc.assert(
    fc.property(capacity, fc.array(write, { maxLength: 5 }), some(write), async (limits, stored, later) => {
      const engine = await instantEngine();
      const states = new Map<string, KeyState>();
      const outcomes = new Set<string>();
      const apply = ({ key, ts, type }: (typeof later)[number]) =>
        inBatch(engine, (batch) => {
          if (type === 'outcome') {
            outcomes.add(`${key} ${ts}`);
            batch.put(outcomeKey(utf8(key), ts), encodeOutcome(0n));
          } else if (type === 'forget') {
            states.delete(key);
            batch.del(keyStateKey(utf8(key)));
          } else {
            const state = {
              ...NO_STATE,
              changedTs: type === 'touch' ? 0n : ts,
              touchedTs: ts,
              touchedBy: type === 'touch' ? ts - 1n : 0n,
              lock: type === 'lock' ? LOCK : undefined,
            };
            states.set(key, state);
            batch.put(keyStateKey(utf8(key)), encodeKeyState(state));
          }
        });
      for (const one of stored) {
        await apply(one);
      }
      const index = new StateIndex(engine, limits);
      await index.load(() => {});
      const older = { snapshot: engine.snapshot(), content: new Map(states) };
      const hidden: string[] = [];
      for (const one of later) {
        await apply(one);
        await (index.needsLoad ? index.load(() => {}) : undefined);
        for (const ts of TIMESTAMPS) {
          for (const { snapshot, content } of [older, { snapshot: undefined, content: states }]) {
            const found = index.unsettled(snapshot, FULL_RANGE, ts);
            proofs.unsettled += Number(found !== undefined);
            content.forEach(
              ({ lock, changedTs }, key) =>
                found?.has(key) === false && (lock !== undefined || changedTs > ts) && hidden.push(`change of ${key}`),
            );
          }
          for (const key of KEYS) {
            const { lock, touchedTs, touchedBy } = states.get(key) ?? NO_STATE;
            const isQuiet = index.isQuietBefore(key, ts);
            const lacksOutcome = index.lacksOutcomes(key, ts);
            proofs.quiet += Number(isQuiet);
            proofs.outcomes += Number(lacksOutcome);
            if (
              (isQuiet && (lock !== undefined || touchedTs >= ts)) ||
              (lacksOutcome && (outcomes.has(`${key} ${ts}`) || (touchedBy !== 0n && touchedBy >= ts)))
            ) {
              hidden.push(`commit or outcome of ${key} at ${ts}`);
            }
          }
        }
      }
      expect(hidden).toEqual([]);
    }),
    RUNS,
  );
  expect(Math.min(...Object.values(proofs))).toBeGreaterThan(0);
});

test('PD covers the newest claim of every client, and no more while it has room for all of them', async () => {
  const claim = fc.record({
    client: fc.nat(3),
    sequence: fc.nat(5),
    ageMs: fc.nat(20_000),
    leftMs: fc.integer({ min: 1, max: 20_000 }),
    needsOldValues: fc.boolean(),
  });
  await fc.assert(
    fc.property(fc.constantFrom(0, 1, 2, 9), some(claim), fc.nat(26_000), (clientsMax, claims, laterMs) => {
      let nowMs = 0;
      const readers = new Readers(stub({ monoMs: () => nowMs }), 600_000, clientsMax);
      claims.forEach((one) => readers.note(one));
      nowMs = laterMs;
      const newest = new Map(claims.toSorted((a, b) => a.sequence - b.sequence).map((one) => [one.client, one]));
      const live = [...newest.values()].filter(({ leftMs }) => leftMs + readers.marginMs > nowMs);
      const excess = [
        readers.reachMs() - readers.marginMs - Math.max(0, ...live.map(({ ageMs }) => ageMs + nowMs)),
        readers.leftMs() - Math.max(0, ...live.map(({ leftMs }) => leftMs - nowMs)),
        Number(readers.needOldValues) - Number(live.some(({ needsOldValues }) => needsOldValues)),
      ];
      expect(excess.filter((one) => (clientsMax === 9 ? one !== 0 : one < 0))).toEqual([]);
    }),
    RUNS,
  );
});

test("a client's claim covers all of its open readers", async () => {
  const step = fc.record({ forMs: fc.integer({ min: 20, max: 5_000 }), isNeedy: fc.boolean(), closes: fc.nat(6) });
  await fc.assert(
    fc.property(some(step), (steps) => {
      let nowMs = 0;
      const readers = new OpenReaders(stub({ clock: { monoMs: () => nowMs }, rng: createRng(1) }), () =>
        Promise.resolve(),
      );
      const open: { sinceMs: number; dueMs: number; isNeedy: boolean; close(): void }[] = [];
      for (const { forMs, isNeedy, closes } of steps) {
        open.splice(closes, 1)[0]?.close();
        const reader = readers.open(++nowMs + forMs);
        open.push({ sinceMs: nowMs, dueMs: nowMs + forMs, isNeedy, close: () => reader.close() });
        if (isNeedy) {
          reader.needOldValues();
        }
        const { ageMs, leftMs, needsOldValues } = readers.claim();
        expect([ageMs, needsOldValues]).toEqual([
          nowMs - Math.min(...open.map(({ sinceMs }) => sinceMs)),
          open.some((one) => one.isNeedy),
        ]);
        expect(nowMs + leftMs).toBeGreaterThanOrEqual(Math.max(...open.map(({ dueMs }) => dueMs)));
      }
    }),
    RUNS,
  );
});

test('a transaction knows the first expiry of its gets, scans and counts', async () => {
  const read = fc.record({
    how: fc.constantFrom('get', 'scan', 'count'),
    expireAtMs: fc.option(fc.integer({ min: 1, max: 99 }), { nil: undefined }),
  });
  await fc.assert(
    fc.property(some(read), async (reads) => {
      const entries = reads.map((one, i) => ({ ...one, key: Uint8Array.of(i), value: EMPTY_BYTES, revision: 1n }));
      const firstOf = (all: readonly { expireAtMs: number | undefined }[]) =>
        Math.min(...all.map(({ expireAtMs = Infinity }) => expireAtMs));
      const set = new ReadSet();
      for (const entry of entries) {
        if (entry.how === 'get') {
          set.addKey(entry.key, entry, true);
        } else if (entry.how === 'scan') {
          set.addScanned(set.addScan(FULL_RANGE, false), entry, true);
        } else {
          set.addCounted(1, firstOf([entry]));
        }
      }
      const left = [...entries];
      const counted = await countRanges([FULL_RANGE], () =>
        Promise.resolve({ ...tallyOf(left.splice(0, 2)), rest: left.length > 0 ? FULL_RANGE : undefined }),
      );
      expect([set.firstExpiryMs, counted.firstExpiryMs]).toEqual([firstOf(entries), firstOf(entries)]);
      const { comparedReads = [], firstExpiryMs } = toleratingRenewals(
        stub({ readKeys: [], readRanges: [], firstExpiryMs: set.firstExpiryMs }),
        set.expiring(),
        ([i]) => i! % 3 > 0,
      );
      expect(firstExpiryMs).toBe(firstOf(entries.filter((_, i) => !comparedReads.some(({ key }) => key[0] === i))));
    }),
    RUNS,
  );
});

test('a removal of expired values waits for the last of them, and a lock lives as long as its last claim', async () => {
  await fc.assert(
    fc.property(some(fc.integer({ min: 1, max: 99 })), (times) => {
      expect(lastExpiryOf(times.map((expiresAt) => stub({ expiresAt })))).toBe(Math.max(...times));
      const ops = times.map((expireAtMs) => ({ type: 'expire' as const, key: EMPTY_BYTES, expireAtMs }));
      const clocks = { txn: { times: { isFetched: true, known: () => 50 } }, cluster: { passedMs: () => 100 } };
      expect(earlyByMs(stub(clocks), stub({ ops }), 1n)).toBe(Math.max(...times) - 50);
    }),
    RUNS,
  );
});
