/**
 * How far a watch had come at each of its changes, for a price that does not grow with the watched range: a picture of all
 * parts now and then, and between two pictures only what moved.
 */
import type { ChangePosition } from './change.ts';
import { encodePosition, type Progress, type Reached } from './position.ts';

/** The steps after a picture before the next one is worth its price. With more, they outlive the young generation of the heap. */
const STEPS_MIN = 64;

/** What changes only with a new picture. */
export type Setting = Omit<Progress, 'reached' | 'othersAfterTs'>;

export const NO_SETTING: Setting = { expected: [], recordedTs: 0n, scanned: [], rangeMark: undefined };

interface Picture {
  readonly reached: ReadonlyMap<string, Reached>;
  readonly setting: Setting;
  readonly steps: { readonly name: string; readonly after: ChangePosition }[];
}

/** A moment of the watch; may be kept. */
export class Moment {
  readonly #picture: Picture;
  readonly #steps: number;

  constructor(picture: Picture, steps: number) {
    this.#picture = picture;
    this.#steps = steps;
  }

  encode(): string {
    const { reached, setting, steps } = this.#picture;
    const parts = new Map(reached);
    for (const { name, after } of steps.slice(0, this.#steps)) {
      const part = parts.get(name);
      if (part !== undefined) {
        parts.set(name, { ...part, after });
      }
    }
    return encodePosition({ reached: [...parts.values()], ...setting, othersAfterTs: undefined });
  }
}

export class ProgressLog {
  #picture: Picture = { reached: new Map(), setting: NO_SETTING, steps: [] };

  /** The layout is another one now, or it is time for a new picture. */
  restart(parts: ReadonlyMap<string, Reached>, setting: Setting): void {
    const reached = new Map<string, Reached>();
    for (const [name, { start, end, openTs, regionId, after }] of parts) {
      reached.set(name, { start, end, openTs, regionId, after });
    }
    this.#picture = { reached, setting, steps: [] };
  }

  /** @returns whether a new picture is due */
  step(name: string, after: ChangePosition): boolean {
    const { steps, reached } = this.#picture;
    steps.push({ name, after });
    return steps.length >= Math.max(STEPS_MIN, reached.size);
  }

  get now(): Moment {
    return new Moment(this.#picture, this.#picture.steps.length);
  }
}
