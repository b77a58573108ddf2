/** What rests or drains, by whose wish, and what clients are refused meanwhile. */
import type { VNode } from 'preact';
import { formatCount } from '../../../base/units.ts';
import { NO_QUORUM } from '../../model.ts';
import { useCluster } from '../live.ts';
import { Action } from '../parts/action.tsx';
import { Card } from '../parts/layout.tsx';
import { Look } from '../parts/output.tsx';
import { RegionMap } from '../parts/region-map.tsx';
import { Badge } from '../parts/words.tsx';
import { StoreCard } from './stores.tsx';

/** A region counts for the last of these that it has. */
const MODES = {
  available: 'all requests are served',
  draining: 'puts are refused; reads and deletes are served',
  merging: 'reads and writes wait until the merge has ended',
  paused: 'reads and writes are refused',
  unavailable: 'reads and writes are refused; no snapshots, splits or merges',
  [NO_QUORUM]: 'reads and writes fail, because too many replicas are down',
} as const;

export function Maintenance(): VNode {
  const { regionRows, stores } = useCluster();
  const modes = regionRows.map(
    ({ marks }) => Object.keys(MODES).findLast((mode) => marks.includes(mode)) ?? 'available',
  );
  return (
    <>
      <div class="figures">
        {Object.entries(MODES).map(([mode, meaning]) => (
          <div key={mode} class="card figure">
            <span>
              <Badge word={mode} />
            </span>
            <b>
              {formatCount(modes.filter((one) => one === mode).length)}{' '}
              <small>of {formatCount(modes.length)} regions</small>
            </b>
            <small>{meaning}</small>
          </div>
        ))}
      </div>
      <Look
        title="In maintenance"
        look="maintenance"
        empty="No region or store is in maintenance. Select one to pause or drain it."
        action={({ region, store = '', state }) =>
          region ? (
            <Action name="resumeRegion" values={{ region }} />
          ) : (
            <Action name={state === 'draining' ? 'cancelRemoval' : 'resumeStore'} values={{ store }} />
          )
        }
      />
      <div class="pair">
        {stores.map(
          (store) => (store.pause ?? store.removal ?? store.storageError) && <StoreCard key={store.id} store={store} />,
        )}
      </div>
      <Card title="Key space">
        <RegionMap regions={regionRows} />
      </Card>
    </>
  );
}
