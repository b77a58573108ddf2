/** Where in the journal the newest value of a key lies. A key without a place is the database's to answer. */
import { compareBytes } from '../../../base/bytes.ts';
import { logIndex, type RegionId } from '../../../base/ids.ts';
import { type KeyRange, rangeContains, rangesOverlap } from '../../../base/key-range.ts';
import {
  isRaftLogKey,
  logIndexOfKey,
  raftLogKey,
  raftStateKey,
  regionIdOfLocalKey,
  regionLocalRange,
  regionLocalRoom,
} from '../../keyspace.ts';
import { type Place, PlaceTable } from './place-table.ts';
import type { Item } from './record.ts';
import type { Segment } from './segments.ts';

/** In the place of an index. */
const RAFT_STATE = -1;
const ROOM: KeyRange = regionLocalRoom();

/** So many entries in a row share a list. */
const RUN_ENTRIES = 16;
const NO_PLACES: readonly number[] = Array.from({ length: RUN_ENTRIES }, () => 0);

/** Numbers of places; 0 for none. */
interface Run {
  readonly number: number;
  readonly places: number[];
  count: number;
}

interface OfRegion {
  state: number;
  readonly runs: Map<number, Run>;
  /** Where the next entry is likely to go. */
  newest: Run | undefined;
}

const indexOf = (key: Uint8Array): number => (isRaftLogKey(key) ? logIndexOfKey(key) : RAFT_STATE);

export const keyOf = ({ region, index }: Place): Uint8Array =>
  index === RAFT_STATE ? raftStateKey(region) : raftLogKey(region, logIndex(index));

function runOf({ newest, runs }: OfRegion, index: number): Run | undefined {
  const number = Math.floor(index / RUN_ENTRIES);
  return newest?.number === number ? newest : runs.get(number);
}

const numberIn = (places: OfRegion, index: number): number =>
  index === RAFT_STATE ? places.state : (runOf(places, index)?.places[index % RUN_ENTRIES] ?? 0);

/** @param number 0 removes the place that is there */
function setNumber(places: OfRegion, index: number, number: number): void {
  if (index === RAFT_STATE) {
    places.state = number;
    return;
  }
  let run = runOf(places, index);
  if (run === undefined) {
    run = { number: Math.floor(index / RUN_ENTRIES), places: NO_PLACES.slice(), count: 0 };
    places.runs.set(run.number, run);
    places.newest = run;
  }
  const at = index % RUN_ENTRIES;
  run.count += Number(number !== 0) - Number(run.places[at] !== 0);
  run.places[at] = number;
  if (run.count === 0) {
    places.runs.delete(run.number);
    places.newest = places.newest === run ? undefined : places.newest;
  }
}

export class Places {
  readonly #regions = new Map<RegionId, OfRegion>();
  readonly #table = new PlaceTable();

  get count(): number {
    return this.#table.count;
  }

  /** The records in memory besides the places. None is left without a place, or memory would grow with the log. */
  get bookkeeping(): number {
    return [...this.#regions.values()].reduce((sum, { runs }) => sum + 1 + runs.size, 0);
  }

  get(key: Uint8Array): Place | undefined {
    const places = this.#regions.get(regionIdOfLocalKey(key));
    return places && this.#table.at(numberIn(places, indexOf(key)));
  }

  /** @param items of a record that begins at `start` */
  add(segment: Segment, start: number, items: readonly Item[]): void {
    for (const { key, offset, length } of items) {
      const region = regionIdOfLocalKey(key);
      const index = indexOf(key);
      let places = this.#regions.get(region);
      if (places === undefined) {
        places = { state: 0, runs: new Map(), newest: undefined };
        this.#regions.set(region, places);
      }
      const before = numberIn(places, index);
      if (before !== 0) {
        this.#table.strike(before);
      }
      setNumber(places, index, this.#table.add(segment, region, index, start + offset, length));
    }
  }

  /** @param place as it is now */
  delete(place: Place | undefined): void {
    const places = place && this.#regions.get(place.region);
    if (place === undefined || places === undefined) {
      return;
    }
    this.#table.strike(place.number);
    setNumber(places, place.index, 0);
    if (places.state === 0 && places.runs.size === 0) {
      this.#regions.delete(place.region);
    }
  }

  /** Those that count when they are reached, in the order of their offsets. */
  *of(segment: Segment): Generator<Place, undefined> {
    const { from, to } = this.#table.numbersOf(segment);
    for (let number = from; number < to; number++) {
      const place = this.#table.at(number);
      if (place !== undefined) {
        yield place;
      }
    }
    return undefined;
  }

  /** @param segment the oldest */
  forget(segment: Segment): void {
    for (const place of this.of(segment)) {
      this.delete(place);
    }
    this.#table.drop(segment);
  }

  /** In ascending order. Slow, because logs are walked only at a start, when the journal is empty. */
  keysOf(range: KeyRange): Uint8Array[] {
    if (!rangesOverlap(range, ROOM)) {
      return [];
    }
    return [...this.#regions]
      .filter(([region]) => rangesOverlap(range, regionLocalRange(region)))
      .flatMap(([, { state, runs }]) => [state, ...[...runs.values()].flatMap(({ places }) => places)])
      .flatMap((number) => this.#table.at(number) ?? [])
      .map(keyOf)
      .filter((key) => rangeContains(range, key))
      .sort(compareBytes);
  }
}
