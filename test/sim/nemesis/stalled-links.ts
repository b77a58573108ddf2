/** A stalled link holds everything that is sent in one direction, and later delivers it in order, as TCP does. */
import { createRng } from '../../../src/env/rng.ts';
import type { AnyCase } from '../run-result.ts';
import { drawAction, inTimeOrder } from './faults.ts';

type End = number | string;

export class StalledLinks {
  readonly #links = new Map<string, { stalls: number; readonly held: (() => void)[] }>();

  /** Stalls a link, and returns the function that ends this stall. Stalls of one link may overlap. */
  stall(from: End, to: End): () => void {
    const name = `${from}>${to}`;
    const link = this.#links.get(name) ?? { stalls: 0, held: [] };
    this.#links.set(name, link);
    link.stalls++;
    let isOver = false;
    return () => {
      if (!isOver && --link.stalls === 0) {
        this.#links.delete(name);
        link.held.forEach((deliver) => deliver());
      }
      isOver = true;
    };
  }

  isStalled(from: End, to: End): boolean {
    return this.#links.size > 0 && this.#links.has(`${from}>${to}`);
  }

  /** Returns whether the link is stalled. If so, `deliver` runs when the stall ends. */
  holds(from: End, to: End, deliver: () => void): boolean {
    return this.#links.size > 0 && this.#links.get(`${from}>${to}`)?.held.push(deliver) !== undefined;
  }
}

/** Returns the two different ends that the numbers of an action choose. */
export function pickLink<T>(ends: readonly T[], { a, b }: { readonly a: number; readonly b: number }): readonly [T, T] {
  const from = a % ends.length;
  return [ends[from] as T, ends[(from + 1 + (b % Math.max(1, ends.length - 1))) % ends.length] as T];
}

/** Stalls from well below a lease to several election timeouts. */
const STALL_MS = [100, 500, 1_500, 3_000] as const;
const BURST_EVERY_MS = 8_000;

/** Adds stalls to half of the cases of any profile. They come in bursts, because a single stalled link rarely causes an election. */
export function withStalls<Case extends AnyCase>(simCase: Case): Case {
  const rng = createRng(simCase.seed).fork(`stalls-${simCase.profile}`);
  const endMs = Math.max(0, ...simCase.schedule.map(({ atMs }) => atMs));
  if (rng.chance(0.5)) {
    return simCase;
  }
  const stalls = Array.from({ length: Math.ceil(endMs / BURST_EVERY_MS) }, () => {
    const fromMs = endMs * (0.1 + 0.7 * rng.float());
    return Array.from({ length: 1 + rng.below(8) }, () => ({
      ...drawAction('stall-link', Math.round(fromMs + rng.float() * Math.min(2_500, endMs - fromMs)), rng),
      forMs: Math.round(rng.pick(STALL_MS) * (0.5 + rng.float())),
    }));
  });
  return { ...simCase, schedule: inTimeOrder(simCase.schedule, ...stalls) };
}
