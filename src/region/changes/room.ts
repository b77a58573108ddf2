/** All history of a store together takes at most a tenth of its disk. Here it is found out what has to go for that. */
import { FULL_RANGE } from '../../base/key-range.ts';
import type { Engine } from '../../env/engine.ts';
import { tsAt, tsMs } from '../../meta/timestamp.ts';
import { type KeptPart, keptBytes, listParts, recordedBytes } from '../../storage/history.ts';

/** Shares of the disk. */
const TENTH = 0.1;
/** Kept free below the tenth for what is written until all leaders have heard that room runs out. */
const MARGIN_MIN = 0.01;
const MARGIN_MAX = 0.08;
/** Freed beyond that. */
const RELIEF = 0.01;
/** So long it may take: a look here, the next report of the leader's store, its look, and the entry. */
const REACTION_MS = 10_000;
const READS_AT_ONCE = 32;

export class HistoryRoom {
  readonly engine: Engine;
  /** With its margin. History cannot have grown by more than the engine has written since it was measured. */
  #measured: { readonly bytes: number; readonly written: number } | undefined;
  #isMeasuring = false;
  /** Changes before this cluster time have to go; 0 while there is room. */
  cutMs = 0;

  constructor(engine: Engine) {
    this.engine = engine;
  }

  /** Brings `cutMs` up to date; reads nothing while there is certainly room. */
  async measure(capacityBytes: number, nowMs: number): Promise<void> {
    const written = this.engine.bytesWritten;
    const known = this.#measured;
    // What is new counts twice: it is there, and as much may follow.
    const mostBytes = known === undefined ? Infinity : known.bytes + 2 * (written - known.written);
    if (this.#isMeasuring || mostBytes <= TENTH * capacityBytes) {
      return;
    }
    this.#isMeasuring = true;
    try {
      const parts = (await listParts(this.engine, FULL_RANGE)).filter((part) => recordedBytes(this.engine, part) > 0);
      const bytes = await this.#bytesFrom(parts, 0);
      const recentBytes = await this.#bytesFrom(parts, Math.max(0, nowMs - REACTION_MS));
      const margin = Math.min(MARGIN_MAX * capacityBytes, Math.max(MARGIN_MIN * capacityBytes, recentBytes));
      const limit = TENTH * capacityBytes - margin;
      this.cutMs = bytes > limit ? await this.#cutFor(parts, limit - RELIEF * capacityBytes, nowMs) : 0;
      this.#measured = { bytes: bytes + margin, written };
    } finally {
      this.#isMeasuring = false;
    }
  }

  /** The earliest time from which on the changes fit. */
  async #cutFor(parts: readonly KeptPart[], roomBytes: number, nowMs: number): Promise<number> {
    let tooEarlyMs = parts.reduce((least, part) => Math.min(least, tsMs(part.forgottenTs ?? part.openTs)), nowMs);
    let fitsMs = nowMs;
    while (fitsMs - tooEarlyMs > 1) {
      const middleMs = Math.floor((tooEarlyMs + fitsMs) / 2);
      if ((await this.#bytesFrom(parts, middleMs)) > roomBytes) {
        tooEarlyMs = middleMs;
      } else {
        fitsMs = middleMs;
      }
    }
    return fitsMs;
  }

  async #bytesFrom(parts: readonly KeptPart[], fromMs: number): Promise<number> {
    let bytes = 0;
    for (let at = 0; at < parts.length; at += READS_AT_ONCE) {
      const some = parts.slice(at, at + READS_AT_ONCE).map((part) => keptBytes(this.engine, part, tsAt(fromMs)));
      bytes += (await Promise.all(some)).reduce((sum, one) => sum + one);
    }
    return bytes;
  }
}
