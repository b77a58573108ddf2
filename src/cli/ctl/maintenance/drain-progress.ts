/** Waits until regions that drain have no key left, and shows how far they are: keys, share, pace, estimate. */
import type { AdminClient } from '../../../client/admin/admin.ts';
import type { RegionDetails } from '../../../client/admin/admin-wire.ts';
import { DeadlineExceededError, RefusedError } from '../../../client/core/errors.ts';
import { DRAINED } from '../../../client/core/defaults.ts';
import { WaitEndedError } from '../../ending.ts';
import type { Session } from '../../session.ts';
import { formatAge, formatCount } from '../../text-form.ts';
import { rest } from '../../watch.ts';
import { drainText, modeOf, percentGone } from './state-text.ts';

const POLL_MS = 500;
/** The pace is that of the last minute, or since the count before the last one if that is older. */
const PACE_MS = 60_000;

interface Sample {
  readonly atMs: number;
  readonly keys: number;
}

/** Keys are counted now and then, so they go down in steps. */
export class DrainProgress {
  #samples: Sample[] = [];
  #most = 0;

  /** @param nowMs monotonic */
  line(regions: readonly RegionDetails[], nowMs: number): string {
    const keys = regions.reduce((sum, region) => sum + (region.maintenance?.drained === true ? 0 : region.keys), 0);
    const atStart = regions.reduce((sum, { maintenance }) => sum + (maintenance?.keysAtStart ?? 0), 0);
    this.#most = Math.max(this.#most, keys, atStart);
    // Nothing is stored, so lower counts are from before the drain.
    this.#samples = this.#samples.filter((sample) => sample.keys >= keys);
    if (this.#samples.at(-1)?.keys !== keys) {
      this.#samples.push({ atMs: nowMs, keys });
    }
    this.#samples = this.#samples.filter(({ atMs }, i, all) => i >= all.length - 2 || nowMs - atMs <= PACE_MS);
    const [only, ...others] = regions;
    const who = only !== undefined && others.length === 0 ? `region ${only.id}` : `${regions.length} regions`;
    const [first] = this.#samples;
    const gone = first === undefined ? 0 : first.keys - keys;
    const perSecond = first === undefined || nowMs <= first.atMs ? 0 : (1000 * gone) / (nowMs - first.atMs);
    const pace =
      perSecond <= 0
        ? 'no estimate yet'
        : `${formatCount(Math.max(1, perSecond))} keys/s, about ${formatAge((1000 * keys) / perSecond)} left`;
    return `${who}: ${formatCount(keys)} of ${formatCount(this.#most)} keys left, ${percentGone(keys, this.#most)} % done, ${pace}`;
  }
}

/**
 * Resolves when no key is left in any of them, and what was to follow is done.
 * @returns the regions that have their keys then
 * @throws RefusedError when somebody ends the draining of one
 */
export async function watchDrain(
  session: Session,
  admin: AdminClient,
  drained: readonly RegionDetails[],
): Promise<readonly RegionDetails[]> {
  const { stderr } = session.io;
  const ended = new WaitEndedError('stopped watching; draining continues, check it with: braid ctl maintenance status');
  const limitMs = session.isTimeoutGiven ? performance.now() + session.leftMs : Number.POSITIVE_INFINITY;
  const progress = new DrainProgress();
  const range = {
    start: drained[0]?.range.start ?? new Uint8Array(0),
    end: drained.at(-1)?.range.end ?? new Uint8Array(0),
  };
  const ids = new Set(drained.map(({ id }) => id));
  let shown = '';
  let drawn = false;
  for (;;) {
    const { regions } = await admin.regions({ signal: session.signal, ...range }).catch((error: unknown) => {
      throw session.signal.aborted ? ended : error;
    });
    // The parts of a region that was split meanwhile drain, too.
    const found = regions.filter(
      ({ id, maintenance }) =>
        (ids.has(id) || maintenance?.draining === true) &&
        (maintenance?.reason !== DRAINED || maintenance.mode === 'draining'),
    );
    const stopped = found.find((region) => region.maintenance?.draining !== true);
    if (stopped !== undefined) {
      throw new RefusedError(
        'MaintenanceConflict',
        `region ${stopped.id} is ${modeOf(stopped)} and is no longer draining`,
        {
          hint: 'see who changed it: braid ctl maintenance log',
        },
      );
    }
    const isEmpty = found.every(({ maintenance }) => maintenance?.drained === true);
    const next = found.find(({ maintenance }) => maintenance?.afterDrain !== undefined);
    if (isEmpty && next === undefined) {
      return regions;
    }
    const line = isEmpty && next !== undefined ? waitingText(next) : progress.line(found, performance.now());
    if (!session.options.quiet && line !== shown) {
      shown = line;
      await stderr.write(
        stderr.isTerminal
          ? `${drawn ? '\u001B[1A' : ''}\u001B[2K${line.substring(0, stderr.columns - 1)}\n`
          : `${line}\n`,
      );
      drawn = true;
    }
    if (performance.now() > limitMs) {
      throw new DeadlineExceededError(`not drained yet: ${line}`, {
        hint: 'draining continues; check it with: braid ctl maintenance status',
      });
    }
    await rest(POLL_MS, session.signal);
    if (session.signal.aborted) {
      throw ended;
    }
  }
}

const waitingText = (region: RegionDetails): string =>
  `region ${region.id}: ${drainText(region)}${region.maintenance?.afterDrain === 'merge' ? ', as soon as an available neighbor can absorb it' : ''}`;
