/**
 * Declares Partitions over keys that are in use, merges and moves them with Assignments, and deletes them again. This continues
 * through all faults, so PD has to resume each Assignment from what it has stored.
 */
import { setTimeout as wait } from 'node:timers/promises';
import { fromUtf8 } from '../../src/base/bytes.ts';
import type { DocumentInfo, DocumentKind } from '../../src/client/admin/documents.ts';
import type { Rng } from '../../src/env/rng.ts';
import type { Plan } from '../run/plan.ts';
import type { Stage } from '../run/stage.ts';
import { RunFailure } from '../run/verdict.ts';
import { demand, PATIENCE_MS } from '../run/waiting.ts';
import { plainKey } from '../workloads/keys.ts';

const OF_USED_KEYS = ['merge-partitions', 'move-partition'] as const;
const OF_LARGE_REGION = ['merge-large', 'move-large', 'split-large'] as const;
export const ASSIGNMENTS: readonly Kind[] = [...OF_USED_KEYS, ...OF_LARGE_REGION];
type Kind = (typeof OF_USED_KEYS | typeof OF_LARGE_REGION)[number];

export const assignmentsOf = ({ hasAssignments, hasLargeRegion }: Plan): readonly Kind[] => [
  ...(hasAssignments === true ? OF_USED_KEYS : []),
  ...(hasLargeRegion === true ? OF_LARGE_REGION : []),
];

/** A merge needs all replicas, so a series of faults can delay it for longer than any one of them lasts. */
export const LIMIT_MS: number = 5 * PATIENCE_MS;
/** Some faults wait until all regions are at rest. */
export const PAUSE_MS = 2000;
const PROXY_THRESHOLD = '1s';

interface Range {
  readonly start: string;
  readonly end: string;
}

async function find({ admin }: Stage, kind: DocumentKind, name: string): Promise<DocumentInfo | undefined> {
  return (await admin.documents.list({ kind })).documents.find(({ metadata }) => metadata.name === name);
}

/**
 * Creates a document, and waits until PD has carried it out.
 * @param mayBeCanceled whether PD has a reason to delete the document instead
 */
async function carryOut(
  stage: Stage,
  kind: DocumentKind,
  name: string,
  specOf: () => object | Promise<object>,
  mayBeCanceled?: () => Promise<boolean>,
): Promise<'success' | 'canceled'> {
  const { documents } = stage.admin;
  // An earlier attempt may have succeeded without an answer.
  await demand(
    `PD to accept the ${kind} ${name}`,
    async () =>
      (await find(stage, kind, name)) ?? documents.apply([{ kind, metadata: { name }, spec: await specOf() }]),
    LIMIT_MS,
  );
  return demand<'success' | 'canceled'>(
    `the ${kind} ${name}`,
    async () => {
      const document = await find(stage, kind, name);
      if (document === undefined) {
        if ((await mayBeCanceled?.()) === true) {
          return 'canceled';
        }
        throw new Error('it has disappeared');
      }
      const { settled, status, conditions } = document;
      if (kind === 'Assignment' && conditions.some(({ type }) => type === 'Stalled')) {
        stage.say(`the Assignment ${name} has stalled, and is retried`);
        await documents.retryAssignment(name);
      }
      if (!settled) {
        throw new Error(JSON.stringify({ status, conditions }));
      }
      return 'success';
    },
    LIMIT_MS,
  );
}

export async function remove(stage: Stage, kind: DocumentKind, name: string): Promise<void> {
  await demand(
    `the deletion of the ${kind} ${name}`,
    async () =>
      (await find(stage, kind, name)) === undefined || stage.admin.documents.delete(kind, name).then(() => false),
    LIMIT_MS,
  );
}

const isLarge = (name: string): boolean => name.startsWith('large');

/** After an Assignment, the only Partition of its round must be its result, and one region must have exactly its range. */
async function checkResult({ admin }: Stage, name: string, range: Range): Promise<void> {
  const partitions = await demand(
    'the regions of the Partitions',
    async () => {
      const { documents: all } = await admin.documents.list({ kind: 'Partition' });
      const documents = all.filter(({ metadata }) => isLarge(metadata.name) === isLarge(name));
      return documents.every(({ settled }) => settled) && documents;
    },
    LIMIT_MS,
  );
  const found = partitions
    .flatMap(({ metadata, regions }) =>
      regions.map((region) => `${metadata.name} [${fromUtf8(region.range.start)}, ${fromUtf8(region.range.end)})`),
    )
    .join(', ');
  const expected = `${name} [${range.start}, ${range.end})`;
  if (found !== expected) {
    throw new RunFailure('wrong-result', `a completed Assignment left "${found}" instead of "${expected}"`);
  }
}

/** Carries out an Assignment whose result is the Partition `name`, and checks that result. */
async function assign(
  stage: Stage,
  { what, name, range }: { readonly what: Kind; readonly name: string; readonly range: Range },
  specOf: () => object | Promise<object>,
  mayBeCanceled?: () => Promise<boolean>,
): Promise<void> {
  const { record } = stage;
  const atMs = record.nowMs();
  const result = await carryOut(stage, 'Assignment', `${name}-${what}`, specOf, mayBeCanceled);
  const target = `Partition ${name} from ${range.start}`;
  record.did({ atMs, what, target, result, tookMs: record.nowMs() - atMs, hadEffect: result === 'success' });
  await checkResult(stage, name, range);
  await remove(stage, 'Assignment', `${name}-${what}`);
}

/** Merges the Partitions `NAME-left` and `NAME-right` into `NAME`. */
export const mergeParts = (stage: Stage, what: Kind, name: string, range: Range): Promise<void> =>
  assign(stage, { what, name, range }, () => ({
    type: 'InWorkerMerge',
    mergeParams: {
      partitions: [`${name}-left`, `${name}-right`],
      mergedName: name,
      // Small limits of a region make any Partition too large.
      force: stage.plan.hasLargeRegion === true,
      proxyThreshold: PROXY_THRESHOLD,
    },
  }));

/** A large Partition moves to a pod without a replica if there is one, so that it is copied. */
export function movePartition(stage: Stage, rng: Rng, what: Kind, name: string, range: Range): Promise<void> {
  const { admin, cluster } = stage;
  let destinationId: number | undefined;
  const specOf = async (): Promise<object> => {
    const { regions, pods } = await admin.documents.get('Partition', name);
    const from = pods.get(regions[0]?.leader?.storeId ?? 0);
    const others = cluster.stores.filter((store) => store.name !== from);
    const spare = others.filter((store) => regions[0]?.peers.every(({ storeId }) => storeId !== store.storeId));
    const { name: to, storeId } = rng.pick(isLarge(name) && spare.length > 0 ? spare : others);
    destinationId = storeId;
    return { type: 'InterWorkerMove', moveParams: { partition: name, from, to, proxyThreshold: PROXY_THRESHOLD } };
  };
  // PD cancels a move to a store that a fault has destroyed.
  const isDestinationLost = async (): Promise<boolean> =>
    destinationId !== undefined && ['removing', 'removed'].includes((await admin.store(destinationId)).state);
  return assign(stage, { what, name, range }, specOf, isDestinationLost);
}

/** Declares the Partitions `NAME-left` and `NAME-right` on random pods. */
export async function declareParts(stage: Stage, rng: Rng, name: string, left: Range, right: Range): Promise<void> {
  const pods = stage.cluster.stores.map((store) => store.name);
  await stage.layout.multiwaySplits.runExclusive(() =>
    Promise.all(
      Object.entries({ left, right }).map(([side, range]) =>
        carryOut(stage, 'Partition', `${name}-${side}`, () => ({ range, primary: rng.pick(pods) })),
      ),
    ),
  );
}

async function mergeAndMove(stage: Stage, rng: Rng, name: string, prefix: string): Promise<void> {
  const range = { start: plainKey(prefix, 1), end: plainKey(prefix, 7) };
  // Half of the merges include an unnamed range between the parts.
  const left = { ...range, end: plainKey(prefix, rng.pick([3, 4])) };
  await declareParts(stage, rng, name, left, { ...range, start: plainKey(prefix, 4) });
  await mergeParts(stage, 'merge-partitions', name, range);
  await movePartition(stage, rng, 'move-partition', name, range);
  await remove(stage, 'Partition', name);
}

/** Finishes its current round after the signal. @param hotKey draws a plain key that is in use */
export async function runAssignments(stage: Stage, rng: Rng, hotKey: () => string, signal: AbortSignal): Promise<void> {
  for (let round = 1; !signal.aborted; await wait(PAUSE_MS)) {
    // Each round leaves two more regions, which `churn.ts` merges again.
    if (stage.layout.usedRegions.length < stage.plan.regionsMax) {
      await mergeAndMove(stage, rng, `p${round++}`, hotKey().replace(/[^/]*$/, ''));
    }
  }
}
