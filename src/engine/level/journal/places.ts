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
import type { Segment } from './segments.ts';

/** In the place of an index. */
const RAFT_STATE = -1;
const ROOM: KeyRange = regionLocalRoom();

export interface Place {
  readonly segment: Segment;
  readonly offset: number;
  readonly length: number;
}

const indexOf = (key: Uint8Array): number => (isRaftLogKey(key) ? logIndexOfKey(key) : RAFT_STATE);
const keyOf = (region: RegionId, index: number): Uint8Array =>
  index === RAFT_STATE ? raftStateKey(region) : raftLogKey(region, logIndex(index));

export class Places {
  readonly #regions = new Map<RegionId, Map<number, Place>>();
  #count = 0;

  get count(): number {
    return this.#count;
  }

  get(key: Uint8Array): Place | undefined {
    return this.#regions.get(regionIdOfLocalKey(key))?.get(indexOf(key));
  }

  set(key: Uint8Array, place: Place): void {
    const region = regionIdOfLocalKey(key);
    const index = indexOf(key);
    let places = this.#regions.get(region);
    if (places === undefined) {
      places = new Map();
      this.#regions.set(region, places);
    }
    this.#uncount(places.get(index));
    places.set(index, place);
    place.segment.liveBytes += place.length;
    this.#count++;
  }

  delete(key: Uint8Array): void {
    const region = regionIdOfLocalKey(key);
    const index = indexOf(key);
    const places = this.#regions.get(region);
    this.#uncount(places?.get(index));
    if (places?.delete(index) === true && places.size === 0) {
      this.#regions.delete(region);
    }
  }

  keysIn(segment: Segment): Uint8Array[] {
    const keys: Uint8Array[] = [];
    for (const [region, places] of this.#regions) {
      places.forEach((place, index) => {
        if (place.segment === segment) {
          keys.push(keyOf(region, index));
        }
      });
    }
    return keys;
  }

  /** In ascending order. Slow, because logs are walked only at a start, when the journal is empty. */
  keysOf(range: KeyRange): Uint8Array[] {
    if (!rangesOverlap(range, ROOM)) {
      return [];
    }
    return [...this.#regions]
      .filter(([region]) => rangesOverlap(range, regionLocalRange(region)))
      .flatMap(([region, places]) => Array.from(places.keys(), (index) => keyOf(region, index)))
      .filter((key) => rangeContains(range, key))
      .sort(compareBytes);
  }

  #uncount(place: Place | undefined): void {
    if (place !== undefined) {
      place.segment.liveBytes -= place.length;
      this.#count--;
    }
  }
}
