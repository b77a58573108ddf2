/**
 * The key space from left to right, a lane a store. A column is a region, wider the more it holds; where they do not fit,
 * a column stands for several neighbours, shows the worst of them, and opens them.
 */
import type { VNode } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import { sumOf } from '../../../base/sum.ts';
import { formatCount, formatMeasured, formatNumberOf } from '../../../base/units.ts';
import type { StoreInfo } from '../../../client/admin/admin-wire.ts';
import { storeStates } from '../../../client/admin/conditions.ts';
import type { RegionRow, ReplicaRole } from '../../model.ts';
import { type Run, runsOf } from '../../spans.ts';
import { useCluster } from '../live.ts';
import { linkTo } from '../route.ts';
import { percent, useWidth } from './layout.tsx';
import { Badge, inOrder, keyShortener, rateText } from './words.tsx';

/** Worst first. */
const SIGNS: Readonly<Record<ReplicaRole, string>> = {
  damaged: '!',
  down: '✕',
  pending: '…',
  learner: '+',
  leader: '★',
  follower: '',
};
const ROLES = Object.keys(SIGNS) as ReplicaRole[];
const COLUMN_PX_MIN = 15;
const COLUMN_PX_FLOOR = 40;
const CHAR_PX = 7;
const LABEL_CHARS_MAX = 20;

interface MapColumn extends Run<RegionRow> {
  readonly left: number;
  readonly width: number;
  readonly sizeBytes: number;
  readonly traffic: number;
  readonly marks: readonly string[];
  readonly roles: ReadonlyMap<number, readonly ReplicaRole[]>;
  /** Undefined where there is no room for it. */
  readonly label: string | undefined;
}

function layOut(regions: readonly RegionRow[], room: number): MapColumn[] {
  const runs = runsOf(regions, Math.max(1, Math.floor(room / COLUMN_PX_MIN)));
  const floor = Math.min(COLUMN_PX_FLOOR, Math.max(COLUMN_PX_MIN, (0.6 * room) / runs.length));
  const total = sumOf(regions, ({ sizeBytes }) => sizeBytes + 1);
  const shorten = keyShortener(regions);
  let [right, labelEnd] = [0, 0];
  return runs.map((run) => {
    const { all, first } = run;
    const sizeBytes = sumOf(all, (region) => region.sizeBytes);
    const width = floor + ((room - floor * runs.length) * (sizeBytes + all.length)) / total;
    const left = right;
    right += width;
    const label = shorten(first.label);
    const end = left + (Math.min(label.length, LABEL_CHARS_MAX) + 2) * CHAR_PX;
    const hasLabel = left >= labelEnd && end <= room;
    labelEnd = hasLabel ? end : labelEnd;
    const roles = new Map<number, ReplicaRole[]>();
    for (const [storeId, role] of all.flatMap(({ replicas }) => replicas)) {
      roles
        .set(storeId, roles.get(storeId) ?? [])
        .get(storeId)
        ?.push(role);
    }
    const marks = [...new Set(all.flatMap((region) => region.marks))];
    return {
      ...run,
      left,
      width,
      sizeBytes,
      label: hasLabel ? label : undefined,
      roles,
      marks,
      traffic: sumOf(all, (one) => one.read + one.written),
    };
  });
}

function describe({ all, first, sizeBytes, traffic, marks }: MapColumn): string {
  const isOne = all.length === 1;
  return [
    `${isOne ? `Region ${first.id}` : formatNumberOf(all.length, 'region')} from ${first.label}`,
    formatMeasured(sizeBytes, all.filter((region) => region.sizeBytes === 0).length),
    rateText(traffic),
    ...(isOne ? first.replicas.map(([store, role]) => `${role} on ${store}`) : []),
    ...(isOne && first.partition !== undefined ? [`partition ${first.partition}`] : []),
    ...marks,
  ].join(' · ');
}

function Cell({ column, store }: { readonly column: MapColumn; readonly store: StoreInfo }): VNode {
  const roles = column.roles.get(store.id) ?? [];
  const role = ROLES.find((one) => roles.includes(one));
  if (role === undefined) {
    return <span class="cell" />;
  }
  if (column.all.length === 1 || (role !== 'leader' && role !== 'follower')) {
    return <span class={`cell ${role}`}>{SIGNS[role]}</span>;
  }
  const height = (count: number): string => percent(count / column.all.length);
  return (
    <span class="cell">
      <i class="follower" style={{ height: height(roles.length) }} />
      <i class="leader" style={{ height: height(roles.filter((one) => one === 'leader').length) }} />
    </span>
  );
}

function LaneState({ store }: { readonly store: StoreInfo }): VNode {
  const word = storeStates(store).find((one) => one !== 'up');
  return word === undefined ? <small>{store.labels['name']}</small> : <Badge word={word} />;
}

/** The map is one stop of the tab key; the arrows go from column to column. */
function step(event: KeyboardEvent): void {
  const { previousElementSibling, nextElementSibling, parentElement } = event.target as HTMLElement;
  const next = {
    ArrowLeft: previousElementSibling,
    ArrowRight: nextElementSibling,
    Home: parentElement?.firstChild,
    End: parentElement?.lastChild,
  }[event.key];
  if (next instanceof HTMLElement && !event.altKey && !event.metaKey) {
    event.preventDefault();
    next.focus();
  }
}

export function RegionMap({ regions }: { readonly regions: readonly RegionRow[] }): VNode {
  const { stores, operators } = useCluster();
  const [ref, room] = useWidth();
  const [pointedId, point] = useState<number>();
  const columns = useMemo(() => (room === 0 ? [] : layOut(regions, room)), [regions, room]);
  const pointed = columns.find(({ first }) => first.id === pointedId);
  const hottest = Math.max(1, ...columns.map(({ traffic }) => traffic));
  const busy = new Set(operators.filter((one) => one.finishedUnixMs === undefined).map(({ regionId }) => regionId));
  const perColumn = columns[0]?.all.length ?? 1;
  const hasPartitions = perColumn === 1 && regions.some(({ partition }) => partition !== undefined);
  return (
    <>
      <div class="map">
        <div class="lanes">
          <span>traffic</span>
          <span class="thin">region</span>
          {stores.map((store) => (
            <span key={store.id}>
              <a href={linkTo('store', { id: store.id })}>store {store.id}</a>
              <LaneState store={store} />
            </span>
          ))}
          {hasPartitions && <span class="thin">partition</span>}
          <span class="thin">from key</span>
        </div>
        <div class="columns" ref={ref} role="group" aria-label="Map of regions" onKeyDown={step}>
          {columns.map((column) => {
            const { first, all, start, end, left, width, marks } = column;
            const sign = all.some(({ id }) => busy.has(id)) ? '↻' : marks.length > 0 ? '▲' : '';
            const name = `${sign} ${all.length === 1 ? first.id : ''}`.trim();
            const fitting = [`${name} ${marks.join(', ')}`, name].find((text) => text.length * CHAR_PX + 4 < width);
            return (
              <a
                key={first.id}
                href={all.length === 1 ? linkTo('region', { id: first.id }) : linkTo('regions', { start, end })}
                style={{ left: percent(left / room), width: percent(width / room) }}
                title={describe(column)}
                tabIndex={column === (pointed ?? columns[0]) ? 0 : -1}
                onFocus={() => point(first.id)}
                onMouseEnter={() => point(first.id)}
              >
                <div aria-hidden="true">
                  <span class="load">
                    <i style={{ height: percent(column.traffic / hottest) }} />
                  </span>
                  <span class={sign === '' ? 'thin' : 'thin marked'}>{fitting ?? sign}</span>
                  {stores.map((store) => (
                    <Cell key={store.id} column={column} store={store} />
                  ))}
                  {hasPartitions && <span class={first.partition ? 'thin named' : 'thin'}>{first.partition}</span>}
                  {column.label && <span class="thin key">{inOrder(column.label)}</span>}
                </div>
              </a>
            );
          })}
        </div>
      </div>
      <p class="readout">
        {pointed
          ? inOrder(describe(pointed))
          : perColumn > 1
            ? `${formatCount(regions.length)} regions, ${perColumn} per column. Bars show each store's share of replicas and leaders. Select a column to zoom in.`
            : `${formatNumberOf(regions.length, 'region')} in key order. Wider regions hold more data. Select one for details.`}
      </p>
      <p class="legend">
        {(['leader', 'follower', 'learner', 'pending', 'down', 'damaged'] as const).map((role) => (
          <span key={role}>
            <span class={`cell ${role}`}>{SIGNS[role]}</span>
            {role === 'damaged' ? 'corrupt' : role}
          </span>
        ))}
        <span>↻ changing</span>
        <span>▲ special state</span>
      </p>
    </>
  );
}
