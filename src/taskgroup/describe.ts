/** A group as an onlooker sees it in the sync topic and the checkpoints. Looking causes no rebalance. */
import { sleep } from '../env/clock.ts';
import { asFailure, type DeliveryFailure, taskFailureIn } from '../meta/delivery-failure.ts';
import { skippedIn, type SkippedRecords } from '../meta/skipped-records.ts';
import type { GroupProblem } from '../meta/task-group.ts';
import { lowWatermark, partitionRecords, reachedMs } from '../meta/partition-record.ts';
import type { GroupBackend } from './backend.ts';
import type { CheckpointEntry } from './checkpoint-store.ts';
import { type GroupConfig, recommendTasks } from './config.ts';
import { weightsIn } from './protocol/balance.ts';
import { type Consolidated, emptyConsolidated, mergeMessage, openOffers } from './protocol/merge-state.ts';
import type { LoggedMessage, PartitionState } from './protocol/message.ts';
import { type Attempts, persist, settlesWithin } from './run/patience.ts';
import { SyncReader } from './run/sync-reader.ts';

/** Each view reads all checkpoints, so a burst of messages makes few; lags change without any message. */
const PAUSE_MS = 100;
const QUIET_MS = 900;

export interface PartitionView {
  readonly token: string;
  readonly state: PartitionState | 'SHARED' | 'OWNERLESS';
  readonly owner: string | null;
  /** Its stored watermark. */
  readonly ts: string;
  /** The age of that watermark, or 0 once the partition is finished. */
  readonly lagMs: number;
  /** Its share in the load of a task: 1, or more if the group balances bytes. */
  readonly weight: number;
  readonly parents: readonly string[];
  /** Why its position does not move. */
  readonly failure?: DeliveryFailure | undefined;
}

export interface GroupView {
  /** `degraded`: the history of a partition is gone. */
  readonly state: 'empty' | 'rebalancing' | 'stable' | 'degraded';
  readonly generation: number;
  readonly syncEpoch: string | null;
  readonly leader: string | null;
  readonly tasks: readonly { readonly taskID: string; readonly memberId: string; readonly load: number }[];
  /** In the order of their keys. */
  readonly partitions: readonly PartitionView[];
  /** The offers that no task has accepted yet. */
  readonly offers: readonly { readonly token: string; readonly from: string; readonly to: string }[];
  readonly watermark: string | null;
  /** The number of tasks that suits the number of partitions. It does not consider their load. */
  readonly recommendedTasks: number;
  /** The settings that the group was given. */
  readonly config: Partial<GroupConfig>;
  /** As PD judges them, the most serious first. */
  readonly problems: readonly GroupProblem[];
  /** Why a task last exited or failed to start, unless the group has worked since. */
  readonly taskFailure?: DeliveryFailure | undefined;
  readonly skipped?: SkippedRecords | undefined;
}

/** What the coordinator says. */
export interface Standing {
  readonly nowMs: number;
  /** Task ids of the members: the sync topic does not tell when the last ones have crashed. */
  readonly live?: readonly string[];
  readonly config?: Partial<GroupConfig>;
  readonly problems?: readonly GroupProblem[];
}

type Stores = Omit<GroupBackend, 'membership'>;

async function catchUp(reader: SyncReader, signal: AbortSignal): Promise<Consolidated> {
  const cim = emptyConsolidated();
  for (const entry of await reader.catchUp(signal)) {
    mergeMessage(cim, entry);
  }
  return cim;
}

export async function describeGroup({ syncLog, checkpoints }: Stores, standing: Standing): Promise<GroupView> {
  const cim = await catchUp(new SyncReader(syncLog), new AbortController().signal);
  return viewOf(cim, await checkpoints.read(), standing);
}

/** A view when tasks say something, and each second. Every rebalance is shown, however short. */
export async function* followGroup(
  { syncLog, checkpoints }: Stores,
  ask: () => Promise<Standing>,
  attempts: Attempts,
): AsyncGenerator<GroupView, void, undefined> {
  const { env, signal } = attempts;
  const reader = new SyncReader(syncLog);
  const cim = await catchUp(reader, signal);
  let reading: Promise<LoggedMessage[]> | undefined;
  for (let news: LoggedMessage[] = []; ;) {
    const [standing, entries] = await persist(attempts, () => Promise.all([ask(), checkpoints.read()]));
    for (const entry of news.splice(0)) {
      const { type, generation = 0 } = entry.message;
      if (type === 'NEW_EPOCH' && generation > cim.generation) {
        // The answers may be cut off the topic already.
        yield viewOf({ ...cim, answeredGeneration: generation }, entries, standing);
      }
      mergeMessage(cim, entry);
    }
    yield viewOf(cim, entries, standing);
    await sleep(env.clock, PAUSE_MS, 'group-follow', signal);
    reading ??= persist(attempts, () => reader.next(signal));
    if (await settlesWithin(env.clock, QUIET_MS, reading)) {
      [news, reading] = [await reading, undefined];
    }
  }
}

function viewOf(cim: Consolidated, entries: readonly CheckpointEntry[], standing: Standing): GroupView {
  const { nowMs, live, config = {}, problems = [] } = standing;
  const records = partitionRecords(entries);
  const weights = weightsIn(cim.states);
  const members = live ?? cim.members;
  const offers = openOffers(cim.states)
    .filter(({ token, from, offer }) => members.includes(from) && records.get(token)?.claimSeq === offer.claimSeq)
    .map(({ token, from, offer }) => ({ token, from, to: offer.to }));
  const offered = new Map(offers.map((offer) => [offer.token, offer]));
  const partitions = [...records]
    .sort(([, a], [, b]) =>
      a.start === b.start ? Number(BigInt(a.startTs) - BigInt(b.startTs)) : a.start < b.start ? -1 : 1,
    )
    .map(([token, record]): PartitionView => {
      const { state, owner: holder, progress, parents } = record;
      const owner = offered.get(token)?.from ?? (members.includes(holder) ? holder : null);
      const held =
        owner === null
          ? 'OWNERLESS'
          : offered.has(token)
            ? 'SHARED'
            : (cim.states.get(owner)?.data?.[token]?.state ?? 'CREATED');
      const lagMs = state === 'FINISHED' ? 0 : Math.max(0, Math.round(nowMs - reachedMs(record)));
      const weight = state === 'OPEN' ? (weights.get(token) ?? 1) : 0;
      const failure = state === 'OPEN' ? asFailure(progress.failure) : undefined;
      const ts = progress.watermark;
      return { token, state: state === 'OPEN' ? held : state, owner, ts, lagMs, weight, parents, failure };
    });
  const open = partitions.filter(({ token }) => records.get(token)?.state === 'OPEN');
  const isSettled =
    cim.answeredGeneration === cim.generation &&
    members.length === cim.states.size &&
    members.every((taskID) => cim.members.includes(taskID));
  const isDegraded = partitions.some(({ state }) => state === 'FAILED');
  return {
    state: isDegraded ? 'degraded' : members.length === 0 ? 'empty' : isSettled ? 'stable' : 'rebalancing',
    generation: cim.generation,
    syncEpoch: cim.syncEpoch,
    leader: members.includes(cim.leader) ? cim.leader : null,
    tasks: members.map((taskID) => ({
      taskID,
      memberId: cim.states.get(taskID)?.memberId ?? '',
      load: open
        .filter(({ token, owner }) => (offered.get(token)?.to ?? owner) === taskID)
        .reduce((sum, { weight }) => sum + weight, 0),
    })),
    partitions,
    offers,
    watermark: lowWatermark(records.values())?.toString() ?? null,
    recommendedTasks: recommendTasks(members.length, open.length, config),
    config,
    problems,
    taskFailure: taskFailureIn(entries),
    skipped: skippedIn(entries),
  };
}
