/** Decides when which fault strikes, and writes down what came of it. */
import { setTimeout as wait } from 'node:timers/promises';
import type { Rng } from '../../src/env/rng.ts';
import type { Stage } from '../run/stage.ts';
import { effectsOf } from '../run/vacuity.ts';
import { PATIENCE_MS } from '../run/waiting.ts';
import { faultNamed } from './catalogue.ts';
import type { Fault } from './fault.ts';

const LOOK_MS = 50;
/** Clients get so long between two strikes, to write what the next one may lose. */
const BREATH_MS = 400;
/** A fault that is without effect so often in a row is given up, and the run is vacuous. */
const IN_VAIN_MAX = 12;

interface Entry {
  readonly fault: Fault;
  readonly everyMs: number;
  readonly rng: Rng;
  dueMs: number;
  round: number;
  inVain: number;
}

const goTogether = (a: Fault, b: Fault): boolean =>
  a.layer !== undefined && b.layer !== undefined && a.layer !== b.layer;

export class Nemesis {
  readonly #stage: Stage;
  readonly #entries: readonly Entry[];

  constructor(stage: Stage, rng: Rng) {
    this.#stage = stage;
    this.#entries = stage.plan.faults.map(({ name, everyMs }) => ({
      fault: faultNamed(name),
      everyMs,
      rng: rng.fork(name),
      dueMs: stage.record.nowMs() + everyMs * rng.float(),
      round: 0,
      inVain: 0,
    }));
  }

  /** Each fault when it is due, two at a time at most. Resolves when all have healed. */
  async strikeFor(durationMs: number): Promise<void> {
    const { record, fail } = this.#stage;
    const running = new Map<Fault, Promise<unknown>>();
    // A fault that cannot be repeated meets the others until it ends.
    const isExtended = (): boolean => [...running.keys()].some(({ isOnce }) => isOnce === true);
    for (const endMs = record.nowMs() + durationMs; record.nowMs() < endMs || isExtended(); await wait(LOOK_MS)) {
      const next = this.#due();
      if (
        next !== undefined &&
        running.size < 2 &&
        [...running.keys()].every((other) => goTogether(other, next.fault))
      ) {
        running.set(
          next.fault,
          this.#strike(next).then(() => running.delete(next.fault), fail),
        );
      }
    }
    await Promise.all(running.values());
  }

  /** One after the other, until each has had its effect as often as planned, or until the run has failed. */
  async strikeWhatIsOwed(hasFailed: () => boolean): Promise<void> {
    const { record, plan } = this.#stage;
    for (const entry of this.#entries) {
      while (effectsOf(record, entry.fault.name) < plan.times && entry.inVain < IN_VAIN_MAX && entry.dueMs < Infinity) {
        await this.#strike(entry);
        if (hasFailed()) {
          return;
        }
      }
    }
  }

  async strikeOnceIfDue(): Promise<void> {
    const next = this.#due();
    if (next !== undefined) {
      await this.#strike(next);
    }
  }

  #due(): Entry | undefined {
    return this.#entries
      .filter(({ dueMs }) => dueMs <= this.#stage.record.nowMs())
      .toSorted((a, b) => a.dueMs - b.dueMs)[0];
  }

  async #strike(entry: Entry): Promise<void> {
    const { record, layout, say, fail } = this.#stage;
    const what = entry.fault.name;
    const rng = entry.rng.fork(String(entry.round));
    entry.dueMs = entry.fault.isOnce === true ? Infinity : record.nowMs() + entry.everyMs * (0.7 + 0.6 * rng.float());
    await layout.refresh();
    let [atMs, target] = [record.nowMs(), ''];
    let firstSuccess: Promise<number | undefined> | undefined;
    const effect = await entry.fault.strike({
      ...this.#stage,
      rng,
      round: entry.round++,
      hold: (minMs, maxMs) => wait(minMs + rng.float() * (maxMs - minMs)),
      hit: (whom) => {
        target = whom;
        ({ atMs } = record.note({ type: 'strike', what, target }));
        firstSuccess = layout.writable(PATIENCE_MS).then(() => record.nowMs() - atMs);
        firstSuccess.catch(fail);
      },
    });
    const tookMs = record.nowMs() - atMs;
    const result = effect || 'no effect';
    record.did({ atMs, what, target, result, tookMs, hadEffect: effect !== false, firstSuccessMs: await firstSuccess });
    entry.inVain = effect === false ? entry.inVain + 1 : 0;
    say(`${what} ${target}: ${result}`);
    await wait(BREATH_MS);
  }
}
