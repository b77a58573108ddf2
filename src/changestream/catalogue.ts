/**
 * Which parts of the history there are. Each is listed by the region that holds its start key now, and the placement service
 * knows that region: so no table of tokens has to follow splits, merges and moves, and no redirect is needed.
 */
import { type KeyRange, rangesOverlap } from '../base/key-range.ts';
import { type HistoryAccess, type HistoryPart, type KnownPart, nameOf, type ReplyOfType } from './history.ts';
import { LANES, visitAll } from './lanes.ts';

export interface Survey {
  /** Oldest first. `lagMs` of those that are being written. */
  readonly parts: readonly (KnownPart & { readonly lagMs: number | undefined })[];
  /** Regions of the range that do not record. */
  readonly unrecorded: number;
}

/** For one search: what a region has listed is not asked for again. */
export class Catalogue {
  readonly #access: HistoryAccess;
  readonly #range: KeyRange;
  readonly #signal: AbortSignal | undefined;
  readonly #listed: Map<string, KnownPart> = new Map();

  constructor(access: HistoryAccess, range: KeyRange, signal: AbortSignal | undefined) {
    this.#access = access;
    this.#range = range;
    this.#signal = signal;
  }

  /**
   * The parts and all before them in the range, by name; undefined for those that are forgotten.
   * @param isFarEnough nothing before this one is of interest
   * @param needsSizes makes each region list and measure all of its parts, which takes much longer
   */
  async lineage(
    parts: readonly HistoryPart[],
    isFarEnough: (part: KnownPart) => boolean = () => false,
    needsSizes: boolean = false,
  ): Promise<ReadonlyMap<string, KnownPart | undefined>> {
    const found = new Map<string, KnownPart | undefined>();
    const list = ({ start, openTs }: HistoryPart): Promise<unknown> =>
      this.#list(start, needsSizes ? undefined : openTs);
    const open = [...parts];
    const unlisted = parts.filter((part) => !this.#listed.has(nameOf(part)));
    while (unlisted.length >= LANES) {
      await Promise.all(unlisted.splice(-LANES).map(list));
    }
    for (let part = open.pop(); part !== undefined; part = open.pop()) {
      const name = nameOf(part);
      if (!found.has(name)) {
        if (!this.#listed.has(name)) {
          await list(part);
        }
        const known = this.#listed.get(name);
        found.set(name, known);
        open.push(...(known === undefined || isFarEnough(known) ? [] : known.parents));
      }
    }
    return found;
  }

  /** Lists all retained history of the range. It does not start any recording. */
  async survey(): Promise<Survey> {
    const lags = new Map<string, number>();
    let unrecorded = 0;
    await visitAll({ access: this.#access, range: this.#range, signal: this.#signal }, async (key) => {
      const { parts, end, lagMs } = await this.#list(key);
      const written = parts.find(({ endTs }) => endTs === undefined);
      if (written === undefined) {
        unrecorded++;
      } else {
        lags.set(nameOf(written), lagMs);
      }
      return end;
    });
    const all = await this.lineage([...this.#listed.values()], undefined, true);
    const parts = [...all].flatMap(([name, part]) => (part === undefined ? [] : { ...part, lagMs: lags.get(name) }));
    return { parts: parts.sort((a, b) => Number(a.openTs - b.openTs) || a.regionId - b.regionId), unrecorded };
  }

  async #list(key: Uint8Array, openTs?: bigint): Promise<ReplyOfType<'parts'>> {
    const reply = await this.#access.parts(key, this.#range, this.#signal, openTs);
    const isInRange = (part: KeyRange): boolean => rangesOverlap(part, this.#range);
    for (const part of reply.parts.filter(isInRange)) {
      this.#listed.set(nameOf(part), { ...part, parents: part.parents.filter(isInRange) });
    }
    return reply;
  }
}
