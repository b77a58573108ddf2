/** The map with its list, and one region: what it is, why it is so, and what can be done with it. */
import type { VNode } from 'preact';
import { useMemo } from 'preact/hooks';
import { formatCount, formatMeasured } from '../../../base/units.ts';
import { type RegionRow, SCHEDULING_PAUSED } from '../../model.ts';
import { overlapping } from '../../spans.ts';
import { useCluster } from '../live.ts';
import { Action, duration } from '../parts/action.tsx';
import { Card, Empty, KeyChoice } from '../parts/layout.tsx';
import { Look } from '../parts/output.tsx';
import { RegionMap } from '../parts/region-map.tsx';
import { type Column, Table } from '../parts/table.tsx';
import { Badges, isInMaintenance, Key, Link, Linked, rateText } from '../parts/words.tsx';
import { chosenKeys, parameter } from '../route.ts';
import { EventsOf } from './events.tsx';

const NEIGHBOURS_SHOWN = 3;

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

/** Those of the keys that the address names. */
export function useChosenRegions(): readonly RegionRow[] {
  const { regionRows } = useCluster();
  return useMemo(() => regionRows.slice(...overlapping(regionRows, chosenKeys())), [regionRows, location.hash]);
}

export function Regions(): VNode {
  const regions = useChosenRegions();
  const filter = parameter('filter');
  const mark = parameter('mark');
  const listed = mark === '' ? regions : regions.filter(({ marks }) => marks.includes(mark));
  return (
    <>
      <Card title="Key space" tools={<KeyChoice />}>
        <RegionMap regions={regions} />
      </Card>
      {filter === '' ? (
        <Card title={mark === '' ? 'In key order' : `Only ${mark}`}>
          <Table name="Regions" columns={REGION_COLUMNS} rows={listed} empty="No known region matches." />
        </Card>
      ) : (
        <Look title={`Only ${filter}`} look="regionsWith" values={{ filter }} links={{ id: 'region' }} />
      )}
    </>
  );
}

function Actions({ region, neighbours }: Readonly<{ region: RegionRow; neighbours: readonly number[] }>): VNode {
  const values = { region: region.id };
  const holders = region.replicas.map(([id]) => id);
  const followers = region.replicas.filter(([, role]) => role !== 'leader').map(([id]) => id);
  const others = useCluster()
    .stores.map(({ id }) => id)
    .filter((id) => !holders.includes(id));
  return (
    <>
      <Action name="split" values={values} fields={[{ name: 'key', label: 'Split key (empty for the middle)' }]} />
      <Action name="merge" values={values} fields={[{ name: 'target', label: 'Into region', choices: neighbours }]} />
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
    </>
  );
}

export function Region(): VNode {
  const { regionRows, events } = useCluster();
  const id = Number(parameter('id'));
  const at = regionRows.findIndex((row) => row.id === id);
  const region = regionRows[at];
  if (region === undefined) {
    const end = events.find(({ sourceRegionId }) => sourceRegionId === id);
    return (
      <>
        <Empty>
          This region does not exist
          {end && (
            <>
              : <Linked text={end.message} />
            </>
          )}
          .
        </Empty>
        <EventsOf what="region" id={id} />
      </>
    );
  }
  const neighbours = [regionRows[at - 1], regionRows[at + 1]].flatMap((row) => row?.id ?? []);
  return (
    <>
      <p class="tools">
        <Actions region={region} neighbours={neighbours} />
      </p>
      <Look title="Scheduling checks" look="explainRegion" hasChecks values={{ region: id }} />
      <Card title="Adjacent regions">
        <RegionMap
          regions={regionRows.slice(Math.max(0, at - NEIGHBOURS_SHOWN), at + NEIGHBOURS_SHOWN + 1)}
          current={id}
        />
      </Card>
      <Look title="Details" look="region" values={{ region: id }} links={{ partition: 'partition' }} />
      <EventsOf what="region" id={id} />
    </>
  );
}
