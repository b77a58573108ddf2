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
import type { Item } from './record.ts';
import type { Segment } from './segments.ts';

/** In the place of an index. */
const RAFT_STATE = -1;
const ROOM: KeyRange = regionLocalRoom();

export interface Place {
  readonly region: RegionId;
  readonly index: number;
  readonly segment: Segment;
  readonly offset: number;
  /** 0 once the value does not count any more. */
  length: number;
}

interface OfRegion {
  state: Place | undefined;
  readonly entries: Map<number, Place>;
}

const indexOf = (key: Uint8Array): number => (isRaftLogKey(key) ? logIndexOfKey(key) : RAFT_STATE);

export const keyOf = ({ region, index }: Place): Uint8Array =>
  index === RAFT_STATE ? raftStateKey(region) : raftLogKey(region, logIndex(index));

const placeIn = (places: OfRegion | undefined, index: number): Place | undefined =>
  index === RAFT_STATE ? places?.state : places?.entries.get(index);

const allOf = ({ state, entries }: OfRegion): Place[] => [...(state === undefined ? [] : [state]), ...entries.values()];

export class Places {
  readonly #regions = new Map<RegionId, OfRegion>();
  /** In the order of their offsets, with those that do not count any more. */
  readonly #segments = new Map<Segment, Place[]>();
  #count = 0;

  get count(): number {
    return this.#count;
  }

  get(key: Uint8Array): Place | undefined {
    return placeIn(this.#regions.get(regionIdOfLocalKey(key)), indexOf(key));
  }

  /** @param items of a record that begins at `start` */
  add(segment: Segment, start: number, items: readonly Item[]): void {
    const inSegment = this.#segments.get(segment) ?? [];
    this.#segments.set(segment, inSegment);
    for (const { key, offset, length } of items) {
      const place = { region: regionIdOfLocalKey(key), index: indexOf(key), segment, offset: start + offset, length };
      let places = this.#regions.get(place.region);
      if (places === undefined) {
        places = { state: undefined, entries: new Map() };
        this.#regions.set(place.region, places);
      }
      this.#uncount(placeIn(places, place.index));
      if (place.index === RAFT_STATE) {
        places.state = place;
      } else {
        places.entries.set(place.index, place);
      }
      inSegment.push(place);
      segment.liveBytes += length;
      this.#count++;
    }
  }

  delete(place: Place | undefined): void {
    const places = place !== undefined && place.length > 0 ? this.#regions.get(place.region) : undefined;
    if (place === undefined || places === undefined) {
      return;
    }
    this.#uncount(place);
    if (place.index === RAFT_STATE) {
      places.state = undefined;
    } else {
      places.entries.delete(place.index);
    }
    if (places.state === undefined && places.entries.size === 0) {
      this.#regions.delete(place.region);
    }
  }

  /** Those that count, in the order of their offsets. */
  of(segment: Segment): Place[] {
    return (this.#segments.get(segment) ?? []).filter(({ length }) => length > 0);
  }

  forget(segment: Segment): void {
    this.#segments.get(segment)?.forEach((place) => this.delete(place));
    this.#segments.delete(segment);
  }

  /** In ascending order. Slow, because logs are walked only at a start, when the journal is empty. */
  keysOf(range: KeyRange): Uint8Array[] {
    if (!rangesOverlap(range, ROOM)) {
      return [];
    }
    return [...this.#regions]
      .filter(([region]) => rangesOverlap(range, regionLocalRange(region)))
      .flatMap(([, places]) => allOf(places).map(keyOf))
      .filter((key) => rangeContains(range, key))
      .sort(compareBytes);
  }

  #uncount(place: Place | undefined): void {
    if (place !== undefined) {
      place.segment.liveBytes -= place.length;
      place.length = 0;
      this.#count--;
    }
  }
}
