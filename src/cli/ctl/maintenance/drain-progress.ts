/** Shows the progress of draining regions: the keys left, the share that is done, the rate and an estimate. */
import type { RegionDetails } from '../../../client/admin/admin-wire.ts';
import type { DrainStatus } from '../../../client/admin/wait.ts';
import type { Session } from '../../session.ts';
import { formatAge, formatCount } from '../../text-form.ts';
import { progressPrinter, runWait } from '../waiting.ts';
import { drainText, percentGone } from './state-text.ts';

/** The rate is measured over this time, or over the last two counts if they are further apart. */
const RATE_WINDOW_MS = 60_000;

interface Sample {
  readonly atMs: number;
  readonly keys: number;
}

/** Estimates the rate of a drain. Stores count keys only periodically, so the counts fall in steps. */
export class DrainProgress {
  #samples: Sample[] = [];
  #most = 0;

  /** @param nowMs monotonic */
  line(regions: readonly RegionDetails[], nowMs: number): string {
    const keys = regions.reduce((sum, region) => sum + (region.maintenance?.drained === true ? 0 : region.keys), 0);
    const atStart = regions.reduce((sum, { maintenance }) => sum + (maintenance?.keysAtStart ?? 0), 0);
    this.#most = Math.max(this.#most, keys, atStart);
    // A draining region accepts no puts, so a lower count must be from before the drain.
    this.#samples = this.#samples.filter((sample) => sample.keys >= keys);
    if (this.#samples.at(-1)?.keys !== keys) {
      this.#samples.push({ atMs: nowMs, keys });
    }
    this.#samples = this.#samples.filter(({ atMs }, i, all) => i >= all.length - 2 || nowMs - atMs <= RATE_WINDOW_MS);
    const [only, ...others] = regions;
    const who = only !== undefined && others.length === 0 ? `region ${only.id}` : `${regions.length} regions`;
    const [first] = this.#samples;
    const gone = first === undefined ? 0 : first.keys - keys;
    const perSecond = first === undefined || nowMs <= first.atMs ? 0 : (1000 * gone) / (nowMs - first.atMs);
    const rate =
      perSecond <= 0
        ? 'no estimate yet'
        : `${formatCount(Math.max(1, perSecond))} keys/s, about ${formatAge((1000 * keys) / perSecond)} left`;
    return `${who}: ${formatCount(keys)} of ${formatCount(this.#most)} keys left, ${percentGone(keys, this.#most)} % done, ${rate}`;
  }
}

/** Waits until the regions are drained, and returns the regions that then cover their keys. */
export async function watchDrain(
  session: Session,
  regions: readonly RegionDetails[],
): Promise<readonly RegionDetails[]> {
  const admin = await session.admin();
  const progress = new DrainProgress();
  const print = progressPrinter(session, { redraws: true });
  const onProgress = ({ draining }: DrainStatus): Promise<void> => {
    const isEmpty = draining.every(({ maintenance }) => maintenance?.drained === true);
    const next = draining.find(({ maintenance }) => maintenance?.afterDrain !== undefined);
    return print(isEmpty && next !== undefined ? waitingText(next) : progress.line(draining, session.elapsedMs));
  };
  const interrupted = 'stopped watching; draining continues, check it with: braid ctl maintenance status';
  const drained = await runWait(session, interrupted, (limits) =>
    admin.wait.regionsDrained(regions, { ...limits, onProgress }),
  );
  return drained.regions;
}

const waitingText = (region: RegionDetails): string =>
  `region ${region.id}: ${drainText(region)}${region.maintenance?.afterDrain === 'merge' ? ', as soon as an available neighbor can absorb it' : ''}`;
