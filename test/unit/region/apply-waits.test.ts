/** The store crashes or stops in every kind of wait. A restart must then reach the same stored bytes. */
import { describe, expect, test } from 'vitest';
import { toHex, utf8 } from '../../../src/base/bytes.ts';
import { FULL_RANGE } from '../../../src/base/key-range.ts';
import type { AdminCommand, LoggedOp } from '../../../src/codec/command.ts';
import { NO_MAINTENANCE } from '../../../src/meta/maintenance.ts';
import type { Region } from '../../../src/meta/region.ts';
import { NO_REVISION } from '../../../src/meta/revision.ts';
import type { Entry } from '../../../src/raft/types.ts';
import {
  adminEntry,
  cas,
  commandEntry,
  del,
  delRange,
  put,
  sketchRegion,
  StoreHarness,
} from '../../support/store-harness.ts';
import { numbered } from '../../support/stubs.ts';

const REGION = sketchRegion({ id: 1, start: 'b', end: 'm' });
const SOURCE = sketchRegion({ id: 2, start: 'm', end: 'y', epoch: { confVer: 2, version: 2 } });
const VERSIONED = {
  versioning: { segments: [{ start: utf8('b'), sinceTs: 1n }], safePoint: 0n, outcomeSafePoint: 0n },
};
const RELOAD = { holder: 'test', kind: 'reload', returnsTo: 'resume', storeId: 0 } as const;
const FILL = [...'cdefg'].map((key) => put(key, key.repeat(600)));

interface Case {
  readonly region?: Partial<Region>;
  readonly log: readonly (LoggedOp[] | AdminCommand)[];
  /** A case with many similar steps is interrupted at only one in so many. */
  readonly stride?: number;
  /** Makes the applier wait, and returns the function that ends the wait. */
  readonly block?: (s: StoreHarness) => () => unknown;
}

function fillDisk({ ctx }: StoreHarness): () => unknown {
  const { space } = ctx.cluster;
  const { measured } = space;
  space.measured = { ...measured, allowances: { put: -1, copy: -1, minority: -1, free: -1 } };
  return () => (space.measured = measured);
}

function makeCold({ engine }: StoreHarness): () => unknown {
  Object.assign(engine, { isCold: () => true, isCached: () => false, readAhead: () => engine.get(utf8('slow')) });
  return () => Object.assign(engine, { isCold: undefined });
}

const CASES: Record<string, Case> = {
  'a durable batch': { log: [FILL, { type: 'drop-history', ends: false, dropped: [], shortened: [] }] },
  'the next round': { log: [numbered(300, (i) => cas(`c${i}`, undefined, '1')), [cas('c1', '1', '2')]] },
  'a failpoint': {
    log: [FILL, { type: 'compact-log', index: 6, term: 6 }],
    block: ({ points }) => {
      points.held.add('apply::before-compact-log');
      return () => points.held.clear();
    },
  },
  'free space': { region: VERSIONED, log: [FILL, [del('c')]], block: fillDisk },
  'cold keys': { log: [FILL, [cas('h', undefined, '1')]], block: makeCold },
  'the pages of a range': { log: [FILL, [cas('h', undefined, '1'), delRange('c', 'g')]] },
  'the locks and pages of a versioned range': { region: VERSIONED, log: [FILL, [delRange('c', 'g')]] },
  'the steps of a large write': {
    stride: 7,
    region: VERSIONED,
    log: [FILL, [del('c'), del('d'), ...numbered(2_048, () => del('h'))]],
  },
  'the hash of a reload': {
    region: { maintenance: { ...NO_MAINTENANCE, version: 1, mode: 'paused', lock: RELOAD } },
    log: [FILL, { type: 'verify-hash', index: 6, hash: utf8('another hash') }],
  },
  'the source of a merge': {
    log: [FILL, { type: 'commit-merge', source: SOURCE, commit: 5, entries: [], sourceMaxRevision: NO_REVISION }],
    block: (s) => () => s.toApply(REGION.id, { type: 'released', sourceId: SOURCE.id }),
  },
};

function entriesOf({ region, log }: Case): Entry[] {
  return [...log, [put('l', 'last')]].map((ops, i) => {
    if (!Array.isArray(ops)) {
      return adminEntry(6 + i, REGION.epoch, ops);
    }
    const stamp = { nowMs: 1_000, requests: [ops.length], ...(region?.versioning && { timestamps: [BigInt(10 + i)] }) };
    return commandEntry(6 + i, { type: 'write', epoch: REGION.epoch, ops, stamp }, 6);
  });
}

async function open({ region }: Case): Promise<StoreHarness> {
  const s = await StoreHarness.open({ cleanBatchKeys: 2 });
  const mergeState = { minIndex: 5, target: REGION, commit: 5, maxRevision: NO_REVISION };
  await s.seed({ ...REGION, ...region });
  await s.seed(SOURCE, { state: { state: 'merging', region: SOURCE, mergeState } });
  return s;
}

/** Applies the entries that the disk lacks, for at most so many rounds and completions. */
async function applyRest(s: StoreHarness, one: Case, stepsMax = Infinity) {
  const fsm = s.start(1);
  s.peers.add(SOURCE.id);
  const entries = entriesOf(one).filter(({ index }) => index > s.applyStateOf(1)!.appliedIndex);
  if (one.block !== undefined) {
    s.clock.setTimer(60, one.block(s), 'unblock');
  }
  const outcomes = entries.length === 0 ? [] : s.apply(1, entries);
  let steps = 0;
  await expect(s.run(() => steps++ >= stepsMax)).resolves.toBeUndefined();
  return { fsm, outcomes, steps };
}

async function storedBytes(s: StoreHarness): Promise<string[]> {
  const { entries } = await s.wait(s.engine.scan({ range: FULL_RANGE, limit: 10_000 }));
  return entries.map((pair) => pair.map(toHex).join('='));
}

describe.each(Object.entries(CASES))('an applier that waits for %s', (_, one) => {
  test.each(['crash', 'stop'])('reaches the same bytes after a %s at any step', async (fault) => {
    const calm = await open(one);
    const { steps } = await applyRest(calm, one);
    const expected = await storedBytes(calm);
    expect(calm.applyStateOf(1)?.appliedIndex).toBe(entriesOf(one).at(-1)?.index);

    for (let step = 0; step < steps; step += one.stride ?? 1) {
      const s = await open(one);
      const { fsm, outcomes } = await applyRest(s, one, step);
      if (fault === 'stop') {
        const { submissions } = s;
        fsm.abandon(s.applies.get(1)!.takeTasks());
        // The harness throws at a second answer.
        expect(Object.keys(outcomes)).toHaveLength(one.log.length + 1);
        await s.run();
        expect(s.submissions).toBe(submissions);
      }
      const restarted = await s.restart();
      await applyRest(restarted, one);
      expect(await storedBytes(restarted)).toEqual(expected);
    }
  });
});

test('a write waits if the disk has filled up while its keys were read ahead', async () => {
  const one = { region: VERSIONED, log: [] };
  const s = await open(one);
  makeCold(s);
  const { outcomes } = await applyRest(s, one, 1);
  const freeDisk = fillDisk(s);
  const untilMs = s.clock.monoMs() + 1_000;
  await s.run(() => s.clock.monoMs() > untilMs);
  expect(outcomes).toEqual([]);
  freeDisk();
  await s.run();
  expect(s.valueOf('l')).toBe('last');
});
