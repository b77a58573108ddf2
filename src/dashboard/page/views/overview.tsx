/** The first view: health in a sentence, the main figures, the map, and what has just happened. */
import type { ComponentChildren, VNode } from 'preact';
import { useContext } from 'preact/hooks';
import { sumOf } from '../../../base/sum.ts';
import { formatBytes, formatCount, formatMeasured, formatNumberOf } from '../../../base/units.ts';
import { storeStates } from '../../../client/admin/conditions.ts';
import { LiveContext, useCluster } from '../live.ts';
import { ChangeList, changesOf } from '../parts/changes.tsx';
import { Card } from '../parts/layout.tsx';
import { LoadCharts, LoadPeriod, recentLoad, TRAFFIC_CHARTS } from '../parts/load.tsx';
import { causesFirst, Problems } from '../parts/problems.tsx';
import { RegionMap } from '../parts/region-map.tsx';
import { isInMaintenance, Linked, rateText } from '../parts/words.tsx';
import { linkTo } from '../route.ts';

const CHANGES_SHOWN = 6;
const CONCERNS_SHOWN = 4;
/** The marks of regions that the sentence counts, with their words in it. */
const COUNTED_MARKS = {
  'no quorum': 'without a quorum',
  'no leader': 'without a leader',
  'replica down': 'with a replica down',
  'under-replicated': 'with too few replicas',
} as const;

function Health(): VNode {
  const { problems, regions, stores, regionRows, unanswered } = useCluster();
  const { trouble } = useContext(LiveContext);
  const [worst] = causesFirst(problems);
  const ofStores = problems.filter(({ storeId, regionId }) => storeId !== undefined && regionId === undefined);
  const concerns = [...(ofStores.length > 0 ? ofStores : worst ? [worst] : []), ...unanswered].map(
    ({ message }) => message,
  );
  const more = concerns.length > CONCERNS_SHOWN ? `; and ${concerns.length - CONCERNS_SHOWN} more` : '';
  const concern = concerns.slice(0, CONCERNS_SHOWN).join('; ') + more;
  const marked = (mark: string): number => regionRows.filter(({ marks }) => marks.includes(mark)).length;
  const troubles = Object.entries(COUNTED_MARKS).map(
    ([mark, words]) => [marked(mark), 'region', words, linkTo('regions', { mark })] as const,
  );
  const maintained = [
    [regionRows.filter(isInMaintenance).length, 'region', 'in maintenance', linkTo('maintenance')],
    [stores.filter(({ pause, removal }) => pause ?? removal).length, 'store', 'in maintenance', linkTo('maintenance')],
  ] as const;
  // The new parts of a split are counted before they are a problem.
  const remarks = [...(worst ? troubles : []), ...maintained].filter(([count]) => count > 0);
  const [tone, verdict] =
    trouble !== undefined
      ? ['warn', 'Last seen']
      : worst
        ? ['bad', 'Needs attention']
        : unanswered.length > 0
          ? ['warn', 'Uncertain']
          : ['good', 'Healthy'];
  return (
    <p class={`health ${tone}`}>
      <b role="status">{verdict}:</b>{' '}
      {concern ? (
        <Linked text={concern} />
      ) : (
        <>
          <a href={linkTo('regions')}>{formatNumberOf(regions.total, 'region')}</a> on{' '}
          <a href={linkTo('stores')}>{formatNumberOf(stores.length, 'store')}</a>, each with a leader and all its
          replicas
        </>
      )}
      {remarks.map(([count, what, words, href]) => (
        <>
          ; <a href={href}>{`${formatNumberOf(count, what)} ${words}`}</a>
        </>
      ))}
      .
    </p>
  );
}

function Figure(props: {
  readonly name: string;
  readonly href: string;
  readonly value: string;
  readonly children: ComponentChildren;
}): VNode {
  return (
    <a class="card figure" href={props.href}>
      <small>{props.name}</small>
      <b>{props.value}</b>
      <small>{props.children}</small>
    </a>
  );
}

function Spark({ values }: { readonly values: readonly number[] }): VNode {
  const max = Math.max(1, ...values);
  return (
    <svg
      class="spark"
      viewBox={`0 0 ${Math.max(1, values.length - 1)} 1`}
      preserveAspectRatio="none"
      aria-hidden="true"
    >
      <polyline points={values.map((value, i) => `${i},${1 - value / max}`).join(' ')} />
    </svg>
  );
}

export function Overview(): VNode {
  const cluster = useCluster();
  const { stores, regions, regionRows, problems, operators, members, unanswered, load } = cluster;
  const history = recentLoad(load).flatMap(({ traffic }) => traffic ?? []);
  const running = operators.filter(({ finishedUnixMs }) => finishedUnixMs === undefined).length;
  const up = stores.filter(
    (store) => storeStates(store)[0] === 'up' && !unanswered.some(({ storeId }) => storeId === store.id),
  );
  const free = stores.filter(({ capacityBytes }) => capacityBytes > 0).map(({ availableBytes }) => availableBytes);
  return (
    <>
      <Health />
      <div class="figures">
        <Figure name="Stores up" href={linkTo('stores')} value={`${up.length} of ${stores.length}`}>
          {free.length > 0 && `least free: ${formatBytes(Math.min(...free))}`}
        </Figure>
        <Figure name="Data" href={linkTo('regions')} value={formatMeasured(regions.sizeBytes, regions.unmeasured)}>
          {regions.sizeBytes > 0 && `about ${formatNumberOf(regions.keys, 'key')}`}
        </Figure>
        {(['written', 'read'] as const).map((measure) => (
          <Figure
            key={measure}
            name={measure}
            href={linkTo('heat', { measure })}
            value={rateText(sumOf(regionRows, (row) => row[measure]))}
          >
            <Spark values={history.map((traffic) => traffic[measure])} />
          </Figure>
        ))}
        <Figure name="Operators running" href={linkTo('operators')} value={formatCount(running)}>
          {operators.length - running} finished recently
        </Figure>
        <Figure
          name="PD members"
          href={linkTo('placement')}
          value={`${members.filter(({ isAnswering }) => isAnswering).length} of ${members.length}`}
        >
          led by {members.find(({ isLeader }) => isLeader)?.name}
        </Figure>
      </div>
      <Card title="Load" tools={<LoadPeriod />}>
        <LoadCharts load={load} rows={[TRAFFIC_CHARTS]} />
      </Card>
      <Card title="Key space">
        <RegionMap regions={regionRows} />
      </Card>
      <Problems problems={problems} />
      <Card title="Latest changes" tools={<a href={linkTo('timeline')}>Full timeline</a>}>
        <ChangeList
          changes={changesOf(cluster)
            .filter(({ kind }) => kind !== 'leader')
            .slice(0, CHANGES_SHOWN)}
          empty="No region has been split, merged or moved recently."
        />
      </Card>
    </>
  );
}
