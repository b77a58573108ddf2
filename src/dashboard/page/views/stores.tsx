/** The stores side by side, and one of them with what it may be given and what holds up its removal. */
import type { ComponentChildren, VNode } from 'preact';
import { formatAge, formatBytes, formatCount, formatMeasured } from '../../../base/units.ts';
import type { StoreInfo } from '../../../client/admin/admin-wire.ts';
import { useCluster } from '../live.ts';
import { Action, DURATION } from '../parts/action.tsx';
import { Bar, Card, Empty } from '../parts/layout.tsx';
import { DISK_CHARTS, LoadCharts, LoadPeriod, RESOURCE_CHARTS, TRAFFIC_CHARTS } from '../parts/load.tsx';
import { Look } from '../parts/output.tsx';
import { Badge, Linked, storeState } from '../parts/words.tsx';
import { linkTo, parameter } from '../route.ts';
import { EventsOf } from './events.tsx';

const SHARES = [
  ['replicas', 'regionCount', formatCount],
  ['leaders', 'leaderCount', formatCount],
  ['data', 'regionSizeBytes', formatMeasured],
] as const;

const CALLERS_LEGEND =
  "Rates cover about the last ten seconds. Work is the caller's part of the work for all callers, not of the store's capacity. Open calls are not answered yet, and waiting ones need their turn or memory. Scans are open scan streams. Memory holds requests and unsent replies.";

function Removal({ store: { removal, regionCount, blockers } }: { readonly store: StoreInfo }): VNode | undefined {
  const { nowMs } = useCluster();
  if (removal === undefined) {
    return undefined;
  }
  const moved = Math.max(0, removal.peers - regionCount);
  return (
    <>
      <p>
        <progress aria-label="Replicas moved away" max={removal.peers} value={moved} /> {moved} of {removal.peers}{' '}
        replicas moved
        {moved > 0 && `, about ${formatAge(((nowMs - removal.sinceUnixMs) / moved) * regionCount)} left`}
      </p>
      {blockers[0] && (
        <p class="trouble">
          <Linked text={`${blockers[0].message}: ${blockers[0].hint}`} />
        </p>
      )}
    </>
  );
}

export function StoreCard({
  store,
  children,
}: {
  readonly store: StoreInfo;
  readonly children?: ComponentChildren;
}): VNode {
  const { stores } = useCluster();
  const { id, address, labels, version, engine, capacityBytes, availableBytes, lastHeartbeatAgeMs } = store;
  const facts = [address, ...Object.entries(labels).map((label) => label.join('=')), engine, version];
  const values = { store: id };
  return (
    <Card title={<a href={linkTo('store', { id })}>Store {id}</a>} tools={<Badge word={storeState(store)} />}>
      <small>{facts.filter(Boolean).join(' · ')}</small>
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
      {store.storageError && <p class="trouble">{store.storageError.reason}</p>}
      <Removal store={store} />
      {children}
      <div class="tools">
        {(store.pause ?? store.removal) ? (
          <Action name="resumeStore" values={values} />
        ) : (
          <>
            <Action name="pauseStore" values={values} fields={[DURATION]} />
            <Action name="drainStore" values={values} />
          </>
        )}
        <small>
          {lastHeartbeatAgeMs === undefined
            ? 'no heartbeat yet'
            : `last heartbeat ${formatAge(lastHeartbeatAgeMs)} ago`}
        </small>
      </div>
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
          <StoreCard key={store.id} store={store}>
            <LoadCharts rows={[RESOURCE_CHARTS]} storeId={store.id} />
          </StoreCard>
        ))}
      </div>
    </>
  );
}

export function Store(): VNode {
  const id = Number(parameter('id'));
  const store = useCluster().stores.find((one) => one.id === id);
  return (
    <>
      {store && <StoreCard store={store} />}
      {store && (
        <Card title="Load" tools={<LoadPeriod />}>
          <LoadCharts rows={[TRAFFIC_CHARTS, RESOURCE_CHARTS, DISK_CHARTS]} storeId={id} />
        </Card>
      )}
      <Look
        title="Callers"
        look="callers"
        values={{ store: id }}
        empty="No client has called this store recently."
        legend={CALLERS_LEGEND}
      />
      <Look title="Scheduling checks" look="explainStore" values={{ store: id }} />
      <Look title="Details" look="store" values={{ store: id }} />
      <EventsOf what="store" id={id} />
    </>
  );
}
