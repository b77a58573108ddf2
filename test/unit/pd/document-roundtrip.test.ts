/** What is exported is taken again at any moment, and would change nothing: also in the middle of a transition. */
import { expect, test } from 'vitest';
import { partitionSpecShown, specShown } from '../../../src/pd/documents/render.ts';
import { type Resource, isActive } from '../../../src/pd/documents/resource.ts';
import { writtenSpec } from '../../../src/pd/documents/written.ts';
import { DocumentWorld } from './document-world.ts';

const PODS = ['pod1', 'pod2', 'pod3', 'pod4'] as const;

/** As `ctl export` writes them: Partitions first, completed Assignments left out. */
function exported({ store }: DocumentWorld): unknown[] {
  const specOf = (resource: Resource): unknown => {
    if (resource.kind === 'Assignment') {
      return isActive(resource) ? specShown(resource) : undefined;
    }
    const written = writtenSpec(resource, store.lockOf(resource.meta.name));
    return written === undefined ? undefined : partitionSpecShown(written);
  };
  return [...store.all()]
    .sort((a, b) => Number(a.kind === 'Assignment') - Number(b.kind === 'Assignment'))
    .map((resource) => ({ kind: resource.kind, metadata: { name: resource.meta.name }, spec: specOf(resource) }))
    .filter(({ spec }) => spec !== undefined)
    .map((document) => JSON.parse(JSON.stringify(document)) as unknown);
}

/** As `ctl diff` asks. */
const differences = (made: DocumentWorld, documents: readonly unknown[]): unknown[] =>
  made.world.placement.resources
    .planApply(documents)
    .results.filter(({ outcome }) => outcome !== 'unchanged')
    .map(({ name, outcome, refusal }) => [name, outcome, refusal?.message]);

const FORMS = {
  words: (pod: string) => ({ primary: pod }),
  pods: (pod: string) => ({ assignedPods: [{ name: pod, type: 'primary' }] }),
} as const;

const TRANSITIONS = {
  merge: { type: 'InWorkerMerge', mergeParams: { partitions: ['p1', 'p2', 'p3'] } },
  split: { type: 'InWorkerSplit', splitParams: { partition: 'p1', splitKey: 'b' } },
  move: { type: 'InterWorkerMove', moveParams: { partition: 'p1', from: 'pod1', to: 'pod4' } },
} as const;

function threeParts(form: keyof typeof FORMS): DocumentWorld {
  const made = new DocumentWorld(PODS, { proxyThresholdMs: 1_000 });
  made.world.region({ id: 1, on: ['1', '2', '3'] });
  const part = (name: string, start: string, end: string): unknown => ({
    kind: 'Partition',
    metadata: { name },
    spec: { range: { start, end }, ...FORMS[form]('pod1') },
  });
  made.apply(part('p1', 'a', 'c'), part('p2', 'c', 'e'), part('p3', 'e', 'g'));
  made.until('all ready', () => made.store.partitions().every(({ status }) => status.ready));
  return made;
}

test.each([
  ['merge', 'words'],
  ['merge', 'pods'],
  ['split', 'words'],
  ['split', 'pods'],
  ['move', 'words'],
  ['move', 'pods'],
] as const)('an export during a %s of Partitions written with %s differs in nothing', (type, form) => {
  const made = threeParts(form);
  made.apply({ kind: 'Assignment', metadata: { name: 'a' }, spec: TRANSITIONS[type] });
  const first = exported(made);
  made.until('the end', () => {
    const { status } = made.assignment('a');
    if (status.phase !== 'completed') {
      expect(differences(made, exported(made)), JSON.stringify(status)).toEqual([]);
      // Between the two commands the transition goes on.
      expect(differences(made, first), JSON.stringify(status)).toEqual([]);
    }
    return status.phase === 'completed';
  });
  expect(differences(made, exported(made))).toEqual([]);
});

test('an export during a merge can be applied to another cluster', () => {
  const made = threeParts('words');
  made.apply({ kind: 'Assignment', metadata: { name: 'a' }, spec: TRANSITIONS.merge });
  made.until('proxying', () => made.assignment('a').status.phase === 'proxying');
  const other = new DocumentWorld(PODS);
  other.world.region({ id: 1, on: ['1', '2', '3'] });
  other.apply(...exported(made));
  other.until('the same end', () => other.assignment('a').status.phase === 'completed');
  expect(other.store.partitions().map(({ meta }) => meta.name)).toEqual(['a-merged']);
});

test('an edit of what is being changed is still refused', () => {
  const made = threeParts('words');
  made.apply({ kind: 'Assignment', metadata: { name: 'a' }, spec: TRANSITIONS.merge });
  made.until('proxying', () => made.assignment('a').status.phase === 'proxying');
  const edited = {
    kind: 'Partition',
    metadata: { name: 'p1' },
    spec: { range: { start: 'a', end: 'c' }, primary: 'pod2' },
  };
  expect(differences(made, [edited])).toEqual([['p1', 'refused', expect.stringContaining('is being changed')]]);
});
