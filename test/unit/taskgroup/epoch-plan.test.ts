/** What a leader does with each kind of partition. The members are a and b; z is lost. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import type { PartitionRecord } from '../../../src/meta/partition-record.ts';
import { fencePartition, holdingOf, takeClaim } from '../../../src/taskgroup/protocol/claims.ts';
import { planEpoch, takeCensus } from '../../../src/taskgroup/protocol/epoch-plan.ts';
import type { Offer, TaskState } from '../../../src/taskgroup/protocol/message.ts';

const MEMBERS = ['a', 'b'];

const record = (owner: string, more: Partial<PartitionRecord> = {}): PartitionRecord => ({
  state: 'OPEN',
  start: '',
  end: '',
  startTs: '1',
  parents: [],
  children: [],
  progress: { ts: '1', number: 0, watermark: '1' },
  owner,
  claimSeq: 1,
  generation: 1,
  ...more,
});

const offers = (taskID: string, to: string): TaskState => ({
  taskID,
  stateTimestamp: '',
  share: { x: { ...holdingOf(record(taskID), true), to } },
});

function rebalance(records: Map<string, PartitionRecord>, states: readonly TaskState[] = []): Map<string, Offer> {
  const sim = new Map(states.map((state) => [state.taskID, state]));
  const census = takeCensus(2, MEMBERS, sim);
  for (const [token, before] of records) {
    records.set(token, fencePartition(token, census).decide(records).writes?.[0]?.[1] ?? before);
  }
  return planEpoch(MEMBERS, sim, records);
}

test.each<[string, PartitionRecord, TaskState[], Partial<Offer> | undefined]>([
  ['owned by a survivor: stays', record('b'), [], undefined],
  ['picked, but not yet confirmed: stays', record('b', { claimSeq: 2 }), [offers('a', 'b')], undefined],
  ['offered among survivors: stays offered', record('a'), [offers('a', 'b')], undefined],
  ['offered by a lost task: goes to the same target', record('z'), [offers('z', 'b')], { to: 'b' }],
  ['offered to a lost task: goes to the most underloaded', record('b'), [offers('b', 'z')], { to: 'a' }],
  ['owned by a lost task: goes to the most underloaded', record('z'), [], { to: 'a', state: 'READY' }],
  ['finished by a lost task: is adopted as it is', record('z', { state: 'FINISHED' }), [], { state: 'FINISHED' }],
  ['known to the checkpoints alone: waits for its parent', record('', { parents: ['y'] }), [], { state: 'CREATED' }],
])('%s', (_title, x, states, expected) => {
  const plan = rebalance(new Map(Object.entries({ x, y: record('b') })), states);
  expect([...plan]).toMatchObject(expected === undefined ? [] : [['x', expected]]);
});

test('a lost task cannot pick its old offer behind the rebalance', () => {
  const records = new Map([['x', record('a')]]);
  const pick = takeClaim({ token: 'x', owner: 'z', claimSeq: 2 }, 1);
  expect(pick.decide(records).answer).toBeDefined();
  rebalance(records, [offers('a', 'z')]);
  expect(pick.decide(records).answer).toBeUndefined();
});

test('an offer is good for one claim', () => {
  const records = new Map([['x', record('a', { claimSeq: 2 })]]);
  const owners = MEMBERS.map((owner) => takeClaim({ token: 'x', owner, claimSeq: 2 }, 1).decide(records).answer?.owner);
  expect(owners).toEqual(['a', undefined]);
});

test('exactly the ownerless are offered, as evenly as can be, in whatever order they were read', async () => {
  await fc.assert(
    fc.property(fc.array(fc.constantFrom('a', 'b', 'z', ''), { maxLength: 40 }), (owners) => {
      const entries = owners.map((owner, i) => [`${i}-1`, record(owner)] as const);
      const plan = rebalance(new Map(entries));
      expect(rebalance(new Map(entries.toReversed()))).toEqual(plan);
      expect(entries.map(([token]) => plan.has(token))).toEqual(owners.map((owner) => !MEMBERS.includes(owner)));
      const load = (task: string): number =>
        entries.filter(([token, { owner }]) => (plan.get(token)?.to ?? owner) === task).length;
      expect([...plan.values()].filter(({ to }) => load(to) > Math.min(...MEMBERS.map(load)) + 1)).toEqual([]);
    }),
  );
});
