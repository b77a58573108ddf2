/**
 * What administrators do with regions while everything else continues: they pause, drain, take away, lock and reload them, and mostly
 * give them back in time. Some ask a former leader, some repeat themselves, and some name an old version.
 */
import { isLeftNeighbour } from '../../../src/base/key-range.ts';
import { type MaintenanceChange, maintenanceOf } from '../../../src/meta/maintenance.ts';
import { WALL_START_MS } from '../sim-clock.ts';
import type { Action } from './faults.ts';
import { pick } from './host.ts';
import type { Nemesis } from './nemesis.ts';

/** After a range began to drain: when it is emptied, and when its region is offered to a neighbour, again and again. */
const EMPTY_AFTER_MS = 100;
const RETIRE_EVERY_MS = 400;
const RETIRE_TRIES = 8;

/** Long enough for leaders to look at it more than once. */
const TIMED_MIN_MS = 500;
const MEANWHILE = ['move', 'transfer', 'move', 'joint', 'learner'] as const;

/** How often administrators do what. */
export const ADMINISTRATION = { pause: 5, drain: 5, 'take-away': 3, resume: 3, lock: 2, reload: 4 };
type UpkeepKind = keyof typeof ADMINISTRATION;

const TO: Readonly<Record<UpkeepKind, MaintenanceChange['to']>> = {
  pause: 'paused',
  drain: 'draining',
  'take-away': 'unavailable',
  resume: 'resume',
  lock: 'resume',
  reload: 'unavailable',
};

const isUpkeep = (kind: string): kind is UpkeepKind => kind in TO;

export class Administrators {
  readonly #host: Nemesis;
  #changes = 0;

  constructor(host: Nemesis) {
    this.#host = host;
  }

  /** False if the action is of another kind. */
  act(action: Action): boolean {
    const { kind, a, b, c, forMs } = action;
    if (!isUpkeep(kind)) {
      return false;
    }
    const region = pick(this.#host.cluster.ledRegions(), a);
    if (region === undefined) {
      return true;
    }
    const changeId = `${kind}-${++this.#changes}`;
    const isLock = kind === 'lock' || kind === 'reload';
    const isTimed = kind === 'pause' && c % 2 === 0;
    const current = region.maintenance;
    let change: MaintenanceChange = {
      changeId,
      expectVersion: c % 5 === 0 ? Math.max(0, (current?.version ?? 0) - (b % 2)) : undefined,
      to: kind === 'resume' && b % 3 === 0 ? 'available' : TO[kind],
      reason: 'a test',
      by: `ops${b % 3}`,
      resumeAtMs: isTimed ? Math.floor(WALL_START_MS + this.#host.cluster.scheduler.nowMs + TIMED_MIN_MS + forMs) : 0,
      ...(kind === 'drain' && a % 3 === 0 ? { afterDrain: b % 2 === 0 ? 'resume' : 'pause' } : {}),
      // Now and then the holder of a lock gives it back early.
      holder: isLock ? changeId : kind === 'resume' && b % 2 === 0 ? (current?.lock?.holder ?? '') : '',
      lock: isLock
        ? {
            holder: changeId,
            kind: kind === 'lock' ? 'operator' : 'reload',
            returnsTo: c % 3 === 0 ? 'paused' : 'resume',
            storeId: 0,
          }
        : undefined,
    };
    if (kind === 'lock' && current !== undefined && a % 2 === 0) {
      // The state stays, and so does its end.
      change = { ...change, to: current.mode, resumeAtMs: current.resumeAtMs };
    }
    this.#host.maintenance.set(region, change, b % 4 === 0);
    if (c % 4 === 0) {
      this.#host.maintenance.set(region, change, false);
    }
    if (isLock && b % 3 !== 0) {
      // The placement service wants something else of the region at the same time.
      const other = pick(MEANWHILE, c)!;
      // The real PD enters a joint configuration only as a part of a move.
      this.#host.act({ ...action, kind: other === 'joint' && this.#host.config.pd === 'real' ? 'move' : other });
    }
    if (kind === 'drain' && c % 4 === 1) {
      // A pause that ends by itself comes in between.
      this.#host.soon(EMPTY_AFTER_MS, () => this.act({ ...action, kind: 'pause', c: 2, forMs: 0 }));
    }
    if (kind === 'drain' && c % 2 === 0) {
      this.#host.soon(EMPTY_AFTER_MS, () => this.#host.maintenance.empty?.(region));
      this.#retire(region.id, RETIRE_TRIES);
    }
    // One in five is forgotten, until somebody resumes what he finds.
    if (kind !== 'resume' && !isTimed && b % 5 !== 0) {
      const restMs = kind === 'drain' ? forMs + RETIRE_TRIES * RETIRE_EVERY_MS : forMs;
      this.#host.soon(restMs, () => this.#giveBack(changeId));
    }
    return true;
  }

  /** All regions that this change left as they are: parts of the first among them. */
  #giveBack(changeId: string): void {
    for (const region of this.#host.cluster.ledRegions()) {
      const maintenance = maintenanceOf(region);
      const isMine =
        [changeId, `${changeId}/drained`].includes(maintenance.changeId) || maintenance.reason === changeId;
      if (isMine && maintenance.lock?.kind !== 'reload') {
        this.#host.maintenance.set(region, this.#resuming(maintenance.lock?.holder ?? ''), false);
      }
    }
  }

  #resuming(holder: string): MaintenanceChange {
    return {
      changeId: `back-${++this.#changes}`,
      expectVersion: undefined,
      to: 'available',
      reason: '',
      by: 'ops',
      resumeAtMs: 0,
      holder,
      lock: undefined,
    };
  }

  /** Offers the region to its neighbours while it drains. */
  #retire(region: number, tries: number): void {
    this.#host.soon(RETIRE_EVERY_MS, () => {
      const regions = this.#host.cluster.ledRegions();
      const source = regions.find(({ id }) => id === region);
      if (source?.maintenance?.mode !== 'draining') {
        return;
      }
      const neighbours = regions.filter(
        ({ range }) => isLeftNeighbour(range, source.range) || isLeftNeighbour(source.range, range),
      );
      const target = pick(neighbours, tries);
      if (target !== undefined) {
        this.#host.maintenance.merge(source, target);
      }
      if (tries > 1) {
        this.#retire(region, tries - 1);
      }
    });
  }
}
