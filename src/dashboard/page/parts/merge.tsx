/** A merge on each of its stores: both replicas with their ranges, epochs and logs, and the step that the store has reached. */
import type { VNode } from 'preact';
import type { MergeProgress, MergeReplica, StoreMergeProgress } from '../../../client/admin/admin-wire.ts';
import type { OperatorRow } from '../../model.ts';
import { ChangeList, changeOf } from './changes.tsx';
import { Empty } from './layout.tsx';
import { Badge, Key, Link, Linked } from './words.tsx';

/** These are the types of the SDK as `ctl operator show -o json` prints them. */
type Replica = Omit<MergeReplica, 'startKey' | 'endKey'> & { readonly startKey: string; readonly endKey: string };
type Store = Pick<StoreMergeProgress, 'storeId' | 'step' | 'state' | 'detail'> & {
  readonly path: string | null;
  readonly entriesFromCommitMerge: number | null;
} & Readonly<Record<Side, Replica | null>>;
type Merge = Omit<MergeProgress, 'stores'> & { readonly stores: readonly Store[] };
type Side = 'source' | 'target';

/** A log shows this many entries. They have the same indexes on all stores, so that a lag can be seen. */
const SHOWN_ENTRIES = 12;

const ENTRY_KINDS = {
  applied: 'applied',
  unapplied: 'not applied yet',
  carried: 'from CommitMerge',
  absent: 'not in the log',
} as const;

function kindOf(index: number, replica: Replica, carried: number): string {
  if (index < replica.firstIndex || index > replica.lastIndex) {
    return 'absent';
  }
  return `${index <= replica.appliedIndex ? 'applied' : 'unapplied'}${index > replica.lastIndex - carried ? ' carried' : ''}`;
}

function ReplicaBox({ merge, store, side }: Readonly<{ merge: Merge; store: Store; side: Side }>): VNode {
  const replica = store[side];
  if (replica === null) {
    return (
      <div class="replica none">
        {store.step === 'unknown' ? `No report of the ${side}` : `No replica of the ${side}`}
      </div>
    );
  }
  const { regionId, startKey, endKey, version, confVer, state, isLeader, firstIndex, appliedIndex, lastIndex } =
    replica;
  const endIndex = Math.max(SHOWN_ENTRIES, ...merge.stores.map((one) => one[side]?.lastIndex ?? 0));
  const indexes = Array.from({ length: SHOWN_ENTRIES }, (_, i) => endIndex - SHOWN_ENTRIES + 1 + i);
  const carried = side === 'source' ? (store.entriesFromCommitMerge ?? 0) : 0;
  return (
    <div class={`replica of-${side} ${state}`}>
      <div class="tools">
        <b>
          {side} <Link view="region" id={regionId} />
        </b>
        {state !== 'uninitialized' && <Key text={`[${startKey || '-inf'}, ${endKey || '+inf'})`} />}
        <Badge word={state} />
        {isLeader && <Badge word="leader" />}
      </div>
      <div class="log" aria-hidden="true">
        {indexes.map((index) => (
          <i key={index} class={kindOf(index, replica, carried)} title={`entry ${index}`}>
            {index % 1000}
          </i>
        ))}
      </div>
      <small>
        version {version}, conf-ver {confVer} · first {firstIndex}, applied {appliedIndex}, last {lastIndex}
      </small>
    </div>
  );
}

function Drawing({ merge }: { readonly merge: Merge }): VNode {
  return (
    <div class="merge">
      <p class="summary">
        <Linked text={`${merge.summary.charAt(0).toUpperCase()}${merge.summary.slice(1)}.`} />
      </p>
      <ol>
        {merge.stores.map((store) => (
          <li key={store.storeId} class={merge.waitingFor.includes(store.storeId) ? 'awaited' : undefined}>
            <div class="step">
              <div class="tools">
                <b>
                  store <Link view="store" id={store.storeId} />
                </b>
                {store.step !== 'unknown' && <b>{store.step}</b>}
                <Badge word={store.state} />
              </div>
              <p>{store.detail}</p>
              {store.path !== null && (
                <small>
                  path: {store.path} · entries from CommitMerge: {store.entriesFromCommitMerge}
                </small>
              )}
            </div>
            <ReplicaBox merge={merge} store={store} side="source" />
            <ReplicaBox merge={merge} store={store} side="target" />
          </li>
        ))}
      </ol>
      <div class="legend">
        The last entries of each log:
        {Object.entries(ENTRY_KINDS).map(([kind, text]) => (
          <span key={kind} class="log">
            <i class={kind} /> {text}
          </span>
        ))}
      </div>
    </div>
  );
}

/** Shows an operator and, for a merge, its stores from the same answer. */
export function OperatorProgress({ operator }: { readonly operator: OperatorRow }): VNode {
  return (
    <>
      <ChangeList changes={[changeOf(operator)]} />
      {operator.merge && <Drawing merge={operator.merge as Merge} />}
      {operator.kind === 'merge' && !operator.merge && <Empty>PD has no reports of the stores for this merge.</Empty>}
    </>
  );
}
