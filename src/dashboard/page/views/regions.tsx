/** The map with its list, and one region: what it is, why it is so, and what can be done with it. */
import type { VNode } from 'preact';
import { useMemo } from 'preact/hooks';
import { formatCount, formatMeasured } from '../../../base/units.ts';
import { type Output, type RegionRow, SCHEDULING_PAUSED, type ViewAnswer } from '../../model.ts';
import { overlapping } from '../../spans.ts';
import { useCluster } from '../live.ts';
import { Action, duration } from '../parts/action.tsx';
import { Card, KeyChoice } from '../parts/layout.tsx';
import { Looks } from '../parts/output.tsx';
import { RegionMap } from '../parts/region-map.tsx';
import { type Column, Table } from '../parts/table.tsx';
import { Badges, isInMaintenance, Key, Link, rateText } from '../parts/words.tsx';
import { chosenKeys, linkTo, parameter } from '../route.ts';
import { History } from './events.tsx';

export const REGION_COLUMNS: readonly Column<RegionRow>[] = [
  { head: 'region', value: ({ id }) => id, cell: ({ id }) => <Link view="region" id={id} /> },
  { head: 'from key', value: ({ label }) => label, cell: ({ label }) => <Key text={label} /> },
  {
    head: 'stores',
    value: ({ replicas }) =>
      replicas
        .map(([id, role]) => `${id}${role === 'leader' ? '★' : role === 'follower' ? '' : ` (${role})`}`)
        .join(', '),
  },
  { head: 'size', value: ({ sizeBytes }) => sizeBytes, cell: ({ sizeBytes }) => formatMeasured(sizeBytes) },
  {
    head: 'keys',
    value: ({ keys }) => keys,
    cell: ({ keys, sizeBytes }) => (sizeBytes === 0 ? 'unknown' : formatCount(keys)),
  },
  { head: 'written', value: ({ written }) => written, cell: ({ written }) => rateText(written) },
  { head: 'read', value: ({ read }) => read, cell: ({ read }) => rateText(read) },
  {
    head: 'partition',
    value: ({ partition = '' }) => partition,
    cell: ({ partition }) => partition && <Link view="partition" id={partition} />,
  },
  { head: 'versioned', value: ({ versionedFor }) => versionedFor ?? '' },
  {
    head: 'state',
    value: ({ marks }) => marks.join(', '),
    cell: ({ marks }) => <Badges words={marks} />,
  },
];

export function Regions(): VNode {
  const { regionRows } = useCluster();
  const chosen = useMemo(() => regionRows.slice(...overlapping(regionRows, chosenKeys())), [regionRows, location.hash]);
  const [mark, name] = [parameter('mark'), parameter('partition')];
  const regions = name === '' ? chosen : chosen.filter(({ partition }) => partition === name);
  const listed = mark === '' ? regions : regions.filter(({ marks }) => marks.includes(mark));
  return (
    <>
      <Card title={name === '' ? 'Key space' : `Partition ${name}`} tools={<KeyChoice />}>
        <RegionMap regions={regions} />
      </Card>
      <Card title={mark === '' ? 'In key order' : `Only ${mark}`}>
        <Table name="Regions" columns={REGION_COLUMNS} rows={listed} empty="No known region matches." />
      </Card>
    </>
  );
}

function Actions(
  props: Pick<Output, 'neighbors'> & Pick<ViewAnswer, 'storeIds'> & { readonly region: RegionRow },
): VNode {
  const { region, neighbors = [], storeIds } = props;
  const values = { region: region.id };
  const targets = neighbors.map(({ id }) => id);
  const around = [region, ...neighbors].flatMap(({ start, end }) => [start, end]).sort();
  const holders = region.replicas.map(([id]) => id);
  const followers = region.replicas.filter(([, role]) => role !== 'leader').map(([id]) => id);
  const others = storeIds.filter((id) => !holders.includes(id));
  return (
    <p class="tools">
      <Action name="split" values={values} fields={[{ name: 'key', label: 'Split key (empty for the middle)' }]} />
      <Action name="merge" values={values} fields={[{ name: 'target', label: 'Into region', choices: targets }]} />
      <Action
        name="move"
        values={values}
        fields={[
          { name: 'from', label: 'From store', choices: holders },
          { name: 'to', label: 'To store', choices: others },
        ]}
      />
      <Action name="lead" values={values} fields={[{ name: 'to', label: 'To store', choices: followers }]} />
      <Action name="pauseRegion" values={values} fields={[duration()]} />
      <Action name="drainRegion" values={values} />
      {isInMaintenance(region) && <Action name="resumeRegion" values={values} />}
      {region.marks.includes(SCHEDULING_PAUSED) && <Action name="resumeScheduling" values={values} />}
      <a href={linkTo('regions', { start: around[0] ?? '', end: around.at(-1) ?? '' })}>Show on the map</a>
    </p>
  );
}

export const Region = (): VNode => (
  <Looks
    values={{ region: parameter('id') }}
    cards={[
      { title: 'Scheduling checks', look: 'explainRegion', hasChecks: true },
      { title: 'Details', look: 'region', links: { partition: 'partition' } },
    ]}
    around={(cards, { outputs: [, shown], events, storeIds }) => (
      <>
        {shown?.region && <Actions {...shown} region={shown.region} storeIds={storeIds} />}
        {cards}
        <History events={events} />
      </>
    )}
  />
);
