/** The write memories of a store. A region has one only while transactions read it, and together they are limited in bytes. */
import type { RegionId } from '../../base/ids.ts';
import { MIB } from '../../base/units.ts';
import type { Region } from '../../meta/region.ts';
import { isWoundDown } from '../../meta/versioning.ts';
import type { EntryOutcome, WriteRequest } from '../messages.ts';
import type { WritesView } from '../write/state.ts';
import { WriteMemory } from './write-memory.ts';

/** This holds about 20,000 keys. A longer memory would mostly give the garbage collector more to move. */
const BYTES_MAX: number = 4 * MIB;
const REGIONS_MAX = 4096;
const IDLE_MS_MAX = 10_000;

interface Replica {
  readonly regionId: RegionId;
  readonly region: Region;
  readonly isLeader: boolean;
  readonly node: { readonly term: number; appliedInTerm(): boolean };
  readonly writes: WritesView;
}

export class WriteMemories {
  readonly #all = new Map<RegionId, WriteMemory>();
  readonly #bytesMax: number;
  #bytes = 0;
  #lastId: number;

  /** @param firstId a random number, so that no other store or incarnation gives out the same ids */
  constructor(firstId: number, bytesMax: number = BYTES_MAX) {
    this.#lastId = firstId;
    this.#bytesMax = bytesMax;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** Returns the memory that has seen every proposal of the replica since it was started. */
  of(replica: Replica): WriteMemory | undefined {
    const memory = this.#all.get(replica.regionId);
    return memory?.term === replica.node.term &&
      memory.region.epoch.version === replica.region.epoch.version &&
      replica.isLeader
      ? memory
      : undefined;
  }

  /** Call this before a transaction's read. A leader cannot start a memory while entries of earlier terms are still to be applied. */
  use(replica: Replica, nowMs: number): WriteMemory | undefined {
    const { regionId, region, node } = replica;
    let memory = this.of(replica);
    const isPlain = region.versioning === undefined || isWoundDown(region.versioning);
    if (memory === undefined && isPlain && replica.isLeader && node.appliedInTerm()) {
      this.#forget(regionId);
      if (this.#all.size === REGIONS_MAX) {
        this.#forget(this.#all.keys().next().value as RegionId);
      }
      memory = new WriteMemory(++this.#lastId, node.term, region);
      for (const request of replica.writes.proposed.flatMap(({ requests }) => requests)) {
        memory.noteProposed(request);
      }
      this.#all.set(regionId, memory);
    }
    if (memory !== undefined) {
      memory.usedAtMs = nowMs;
    }
    return memory;
  }

  noteAnswered(replica: Replica, requests: readonly WriteRequest[], outcome: EntryOutcome): void {
    const memory = this.of(replica);
    if (memory === undefined) {
      return;
    }
    const { bytes } = memory;
    memory.noteAnswered(requests, outcome);
    this.#bytes += memory.bytes - bytes;
    while (this.#bytes > this.#bytesMax) {
      this.#bytes = 0;
      for (const each of this.#all.values()) {
        each.writes.forgetOlderHalf();
        each.removals.forgetOlderHalf();
        this.#bytes += each.bytes;
      }
    }
  }

  forgetIdle(nowMs: number): void {
    this.#all.forEach(({ usedAtMs }, region) => nowMs - usedAtMs > IDLE_MS_MAX && this.#forget(region));
  }

  #forget(region: RegionId): void {
    this.#bytes -= this.#all.get(region)?.bytes ?? 0;
    this.#all.delete(region);
  }
}
