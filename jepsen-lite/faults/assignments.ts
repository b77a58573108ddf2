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

export const ASSIGNMENTS = ['merge-partitions', 'move-partition'] as const;
type Kind = (typeof ASSIGNMENTS)[number];

export const assignmentsOf = ({ hasAssignments }: Plan): readonly Kind[] =>
  hasAssignments === true ? ASSIGNMENTS : [];

/** A merge needs all replicas, so a series of faults can delay it for longer than any one of them lasts. */
const LIMIT_MS: number = 5 * PATIENCE_MS;
/** Some faults wait until all regions are at rest. */
const PAUSE_MS = 2000;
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

async function remove(stage: Stage, kind: DocumentKind, name: string): Promise<void> {
  await demand(
    `the deletion of the ${kind} ${name}`,
    async () =>
      (await find(stage, kind, name)) === undefined || stage.admin.documents.delete(kind, name).then(() => false),
    LIMIT_MS,
  );
}

/** After an Assignment, the only Partition must be its result, and one region must have exactly its range. */
async function checkResult({ admin }: Stage, name: string, range: Range): Promise<void> {
  const partitions = await demand(
    'the regions of the Partitions',
    async () => {
      const { documents } = await admin.documents.list({ kind: 'Partition' });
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

async function mergeAndMove(stage: Stage, rng: Rng, name: string, prefix: string): Promise<void> {
  const { admin, cluster, record } = stage;
  const pods = cluster.stores.map((store) => store.name);
  const range = { start: plainKey(prefix, 1), end: plainKey(prefix, 7) };
  let destinationId: number | undefined;
  // PD cancels a move to a store that a fault has destroyed.
  const isDestinationLost = async (): Promise<boolean> =>
    destinationId !== undefined && ['removing', 'removed'].includes((await admin.store(destinationId)).state);
  const assign = async (what: Kind, specOf: () => object | Promise<object>): Promise<void> => {
    const atMs = record.nowMs();
    const result = await carryOut(stage, 'Assignment', `${name}-${what}`, specOf, isDestinationLost);
    const target = `Partition ${name} in ${prefix}`;
    record.did({ atMs, what, target, result, tookMs: record.nowMs() - atMs, hadEffect: result === 'success' });
    await checkResult(stage, name, range);
    await remove(stage, 'Assignment', `${name}-${what}`);
  };
  // Half of the merges include an unnamed range between the parts.
  const parts = {
    [`${name}-left`]: { ...range, end: plainKey(prefix, rng.pick([3, 4])) },
    [`${name}-right`]: { ...range, start: plainKey(prefix, 4) },
  };
  await stage.layout.multiwaySplits.runExclusive(() =>
    Promise.all(
      Object.entries(parts).map(([part, itsRange]) =>
        carryOut(stage, 'Partition', part, () => ({ range: itsRange, primary: rng.pick(pods) })),
      ),
    ),
  );
  await assign('merge-partitions', () => ({
    type: 'InWorkerMerge',
    mergeParams: { partitions: Object.keys(parts), mergedName: name, proxyThreshold: PROXY_THRESHOLD },
  }));
  await assign('move-partition', async () => {
    const { regions, pods: podOfStore } = await admin.documents.get('Partition', name);
    const from = podOfStore.get(regions[0]?.leader?.storeId ?? 0);
    const { name: to, storeId } = rng.pick(cluster.stores.filter((store) => store.name !== from));
    destinationId = storeId;
    return { type: 'InterWorkerMove', moveParams: { partition: name, from, to, proxyThreshold: PROXY_THRESHOLD } };
  });
  await remove(stage, 'Partition', name);
}

/** Finishes its current round after the signal. @param hotKey draws a plain key that is in use */
export async function runAssignments(stage: Stage, rng: Rng, hotKey: () => string, signal: AbortSignal): Promise<void> {
  for (let round = 1; !signal.aborted; await wait(PAUSE_MS)) {
    // Each round leaves two more regions, which `churn.ts` merges again.
    if (stage.layout.regions.length < stage.plan.regionsMax) {
      await mergeAndMove(stage, rng, `p${round++}`, hotKey().replace(/[^/]*$/, ''));
    }
  }
}
