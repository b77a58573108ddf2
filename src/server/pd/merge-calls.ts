/** What PD does for the callers of a merge beyond starting it: it waits for brief obstacles, and asks the stores for their progress. */
import type { RegionId, StoreId } from '../../base/ids.ts';
import { RpcError, type ServerCall } from '../../env/net.ts';
import type { Operator as WireOperator } from '../../gen/braid/admin/v1/admin.ts';
import type { MergeAttempt } from '../../meta/merge-progress.ts';
import type { PdNode } from '../../pd/pd-node.ts';
import { hasOnlyBriefObstacles } from '../../pd/schedule/checker/merge-checks.ts';
import { judgeMerge, mergeQuestion, type StoreAnswer } from '../../pd/schedule/operator/merge-stores.ts';
import type { Operator } from '../../pd/schedule/operator/operator.ts';
import { processMethods } from '../../rpc/services/process.ts';
import { operatorToWire } from './admin-wire.ts';
import { callOnce, waitLimitMs } from './call-once.ts';
import type { ServiceContext } from './context.ts';

const OBSTACLE_WAIT_MS_MAX = 3_000;
const REPORT_WAIT_MS_MAX = 1_000;

/** Resolves when the merge may start, when it has a lasting obstacle, or when the time is over. */
export async function awaitBriefObstacles(
  context: ServiceContext,
  call: ServerCall,
  source: RegionId,
  target: RegionId,
): Promise<void> {
  const { clock, node } = context;
  const deadlineMs = clock.monoMs() + waitLimitMs(call, OBSTACLE_WAIT_MS_MAX);
  while (clock.monoMs() < deadlineMs && hasOnlyBriefObstacles(node.placement.explainMerge(source, target, false))) {
    await context.waitFor(call, node.operatorWaits.nextChange([source, target], deadlineMs - clock.monoMs()));
    node.requireLead();
  }
}

/** Returns the operator. If it is half of a merge, it includes what the stores report now. */
export async function withStoreReports(node: PdNode, call: ServerCall, operator: Operator): Promise<WireOperator> {
  const { config } = node.placement.cluster;
  const question = mergeQuestion(operator);
  if (question === undefined) {
    return operatorToWire(operator, config);
  }
  const timeoutMs = waitLimitMs(call, REPORT_WAIT_MS_MAX);
  const askAll = async (): Promise<Map<StoreId, StoreAnswer>> =>
    new Map(
      await Promise.all(
        question.stores.map(async (id) => [id, await askStore(node, id, question.attempt, timeoutMs)] as const),
      ),
    );
  const before = question.operator.mergeProgress;
  let answers = await askAll();
  // The answers must not be older than the phases that they are shown with. There is no time to wait twice for an unreachable store.
  if (question.operator.mergeProgress !== before && ![...answers.values()].includes('unreachable')) {
    answers = await askAll();
  }
  const merge = judgeMerge(question, answers);
  return {
    ...operatorToWire(operator, config, false, { merge, answers: [...answers.values()] }),
    merge: {
      ...merge,
      waitingFor: [...merge.waitingFor],
      stores: merge.stores.map((store) => ({ ...store, path: store.path ?? '' })),
    },
  };
}

async function askStore(node: PdNode, id: StoreId, attempt: MergeAttempt, timeoutMs: number): Promise<StoreAnswer> {
  const store = node.placement.cluster.store(id)?.record.store;
  if (store === undefined || store.state === 'tombstone') {
    return 'unreachable';
  }
  try {
    const report = await callOnce(node.env.net, store.address, processMethods.getMerge, attempt, timeoutMs);
    // Another store may have taken over the address.
    return report.storeId === id ? report : 'unreachable';
  } catch (error) {
    if (error instanceof RpcError) {
      return 'unreachable';
    }
    throw error;
  }
}
