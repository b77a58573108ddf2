/** Lets a background job yield to the requests of its store. */
import { sleep } from '../../env/clock.ts';
import type { StoreContext } from '../context.ts';

/** A pause lasts this many times as long as the step before it. */
const PAUSE_FACTOR = 15;
/** The stop of the store, and a job that cannot wait, are delayed by at most one pause. */
const PAUSE_MS_MAX = 200;
/** Ticks and heartbeats alone cause fewer rounds. */
const BUSY_ROUNDS_PER_MS = 0.03;

type Context = Pick<StoreContext, 'clock' | 'meta' | 'cluster'>;

/** Returns a function that tells whether the store has been busy since its previous call. */
export function watchLoad({ clock, meta, cluster }: Context): () => boolean {
  const read = (): readonly [number, number] => [clock.monoMs(), meta.counters.stages.round.count];
  let last = read();
  return () => {
    const [sinceMs, rounds] = last;
    last = read();
    // Scans find garbage, and their snapshots keep it, so a full disk cannot wait for them.
    return cluster.fullStores.length === 0 && last[1] - rounds > (last[0] - sinceMs) * BUSY_ROUNDS_PER_MS;
  };
}

/** Returns a function to call between the steps of a job. It pauses while the store is busy and the job can wait. */
export function yielding(
  ctx: Context,
  canWait: () => boolean,
  pauseFactor: number = PAUSE_FACTOR,
): () => Promise<void> {
  const { clock } = ctx;
  const wasBusy = watchLoad(ctx);
  let stepStartMs = clock.monoMs();
  return async () => {
    if (wasBusy() && canWait()) {
      await sleep(clock, Math.min(PAUSE_MS_MAX, pauseFactor * (clock.monoMs() - stepStartMs)), 'yielding');
    }
    stepStartMs = clock.monoMs();
  };
}
