/** The stores side by side, and one of them with what it may be given and what holds up its removal. */
import type { VNode } from 'preact';
import { formatAge, formatBytes, formatCount, formatMeasured } from '../../../base/units.ts';
import type { StoreInfo } from '../../../client/admin/admin-wire.ts';
import { drainProgress, STORE_PAUSE_DEFAULT_MS, storeStates } from '../../../client/admin/conditions.ts';
import { useCluster } from '../live.ts';
import { Action, duration } from '../parts/action.tsx';
import { Bar, Card, Empty } from '../parts/layout.tsx';
import { DISK_CHARTS, LoadCharts, LoadPeriod, RESOURCE_CHARTS, TRAFFIC_CHARTS } from '../parts/load.tsx';
import { Looks } from '../parts/output.tsx';
import { Badges, Linked } from '../parts/words.tsx';
import { linkTo, parameter, periodMs } from '../route.ts';
import { History } from './events.tsx';

const SHARES = [
  ['replicas', 'regionCount', formatCount],
  ['leaders', 'leaderCount', formatCount],
  ['data', 'regionSizeBytes', formatMeasured],
] as const;

const NO_CALLERS = 'No client has called this store recently.';
const CALLERS_LEGEND =
  "Rates cover about the last ten seconds. Work is the caller's part of the work for all callers, not of the store's capacity. Open calls are not answered yet, and waiting ones need their turn or memory. Scans are open scan streams. Memory holds requests and unsent replies.";

function Removal({ store }: { readonly store: StoreInfo }): VNode {
  const { share, text } = drainProgress(store, useCluster().nowMs);
  const { blockers } = store;
  return (
    <>
      <p>
        <progress aria-label="Data moved away" value={share} /> {text}
      </p>
      {blockers[0] && (
        <p class="trouble">
          <Linked text={`${blockers[0].message}: ${blockers[0].hint}`} />
        </p>
      )}
    </>
  );
}

function Actions({ store: { id, pause, removal } }: { readonly store: StoreInfo }): VNode {
  const values = { store: id };
  const fields = [duration(`${STORE_PAUSE_DEFAULT_MS / 60_000} minutes`)];
  return (
    <div class="tools">
      {pause && <Action name="resumeStore" values={values} />}
      {removal && <Action name="cancelRemoval" values={values} />}
      {!pause && !removal && <Action name="pauseStore" values={values} fields={fields} />}
      {!pause && !removal && <Action name="removeStore" values={values} />}
    </div>
  );
}

function StoreCard({ store }: { readonly store: StoreInfo }): VNode {
  const { stores, problems, unanswered, load } = useCluster();
  const { id, address, labels, version, engine, capacityBytes, availableBytes, lastHeartbeatAgeMs } = store;
  const facts = [address, ...Object.entries(labels).map((label) => label.join('=')), engine, version];
  const heartbeat =
    lastHeartbeatAgeMs === undefined ? 'no heartbeat yet' : `last heartbeat ${formatAge(lastHeartbeatAgeMs)} ago`;
  const problem = [...problems, ...unanswered].find(
    ({ storeId, regionId }) => storeId === id && regionId === undefined,
  );
  return (
    <Card title={<a href={linkTo('store', { id })}>Store {id}</a>} tools={<Badges words={storeStates(store)} />}>
      <small>{[...facts, heartbeat].filter(Boolean).join(' · ')}</small>
      <div class="shares">
        {SHARES.map(([name, field, text]) => (
          <>
            <small>{name}</small>
            <Bar share={store[field] / Math.max(...stores.map((one) => one[field]))} />
            {text(store[field], store.unmeasuredRegions ?? 0)}
          </>
        ))}
        <small>disk</small>
        <Bar share={1 - availableBytes / capacityBytes} />
        {capacityBytes === 0 ? 'unknown' : `${formatBytes(availableBytes)} free`}
      </div>
      {problem && <p class="trouble">{problem.message}</p>}
      {store.removal && <Removal store={store} />}
      <LoadCharts load={load} rows={[RESOURCE_CHARTS]} storeId={id} />
      <Actions store={store} />
    </Card>
  );
}

export function Stores(): VNode {
  const { stores } = useCluster();
  return stores.length === 0 ? (
    <Empty>
      No store has joined yet. Start one with <code>braid server</code>.
    </Empty>
  ) : (
    <>
      <div class="tools">
        <LoadPeriod />
      </div>
      <div class="pair">
        {stores.map((store) => (
          <StoreCard key={store.id} store={store} />
        ))}
      </div>
    </>
  );
}

export const Store = (): VNode => (
  <Looks
    values={{ store: parameter('id'), periodMs: periodMs() }}
    cards={[
      { title: 'Scheduling checks', look: 'explainStore' },
      { title: 'Details', look: 'store' },
      { title: 'Callers', look: 'callers', empty: NO_CALLERS, legend: CALLERS_LEGEND },
    ]}
    around={([checks, details, callers], { outputs: [, shown], events, load }) => {
      const store = shown?.store?.state === 'removed' ? undefined : shown?.store;
      return (
        <>
          {store && <Actions store={store} />}
          {checks}
          {details}
          {store && (
            <Card title="Load" tools={<LoadPeriod />}>
              <LoadCharts load={load} rows={[TRAFFIC_CHARTS, RESOURCE_CHARTS, DISK_CHARTS]} storeId={store.id} />
            </Card>
          )}
          {store && callers}
          <History events={events} />
        </>
      );
    }}
  />
);
