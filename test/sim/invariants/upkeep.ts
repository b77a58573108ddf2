/**
 * U1–U6, U9, U11: what people rely on who rest, drain, lock or reload a region, judged by the committed logs and by what they and the
 * clients were told. Nothing here asks the product what a state lets through.
 */
import type { AdminType, WriteOp } from '../../../src/codec/command.ts';
import type { RegionError } from '../../../src/codec/region-error.ts';
import type { Maintenance, MaintenanceChange, MaintenanceMode } from '../../../src/meta/maintenance.ts';
import type { Region } from '../../../src/meta/region.ts';
import type { ReloadJob } from '../../../src/pd/reload/job.ts';
import { type Tally, violated } from './observed.ts';

/** Of a region nobody ever touched. */
const UNTOUCHED = 'available';

const modeOf = ({ maintenance }: Region): MaintenanceMode => maintenance?.mode ?? UNTOUCHED;

const storesValue = (op: WriteOp): boolean => op.type === 'put' || (op.type === 'compare-and-swap' && !op.deletes);

/** What an error says about the region. */
const REFUSED_AS: Readonly<Partial<Record<string, MaintenanceMode>>> = {
  MaintenancePaused: 'paused',
  MaintenanceDraining: 'draining',
  MaintenanceUnavailable: 'unavailable',
};

/** What its leader makes of a region that has drained. */
const AFTER = { resume: 'available', pause: 'paused', merge: 'draining' } as const;

/** Commands that change which keys or replicas a region has. */
const CHANGES_REGION: ReadonlySet<AdminType> = new Set(['batch-split', 'prepare-merge', 'commit-merge', 'change-peer']);
const READS_DATA: ReadonlySet<AdminType> = new Set(['batch-split', 'prepare-merge', 'commit-merge']);

type MaintenanceError = Extract<RegionError, { type: 'maintenance' }>;

/** A request to change a region, from when it was made until its answer. */
export interface ChangeTicket {
  readonly region: number;
  readonly change: MaintenanceChange;
  /** States the region had had then. */
  readonly states: number;
}

interface History {
  /** Every state the region was in, oldest first; empty for one that is as it was born. */
  readonly states: Region[];
  /** A comparison of the replicas was ordered after the newest of them. */
  isCompared: boolean;
  /** It is to drain whenever it serves. */
  drains: boolean;
}

export class UpkeepRules {
  readonly #tally: Tally;
  readonly #histories: Map<number, History> = new Map();
  /** Changes that somebody was told are made, with their place among all such answers. */
  readonly #told: Map<string, number> = new Map();
  /** What people asked for. */
  readonly #asked: Map<string, MaintenanceChange> = new Map();
  /** `region@version` → rows when its leader made that version by itself. */
  readonly #rowsAt: Map<string, number> = new Map();
  #job: ReloadJob | undefined;

  constructor(tally: Tally) {
    this.#tally = tally;
  }

  #historyOf(region: number): History {
    const known = this.#histories.get(region) ?? { states: [], isCompared: false, drains: false };
    this.#histories.set(region, known);
    return known;
  }

  // ------------------------------------------------------------------------------------------ what the logs do

  /** Part of a split. */
  onBorn(region: Region): void {
    if (region.maintenance !== undefined) {
      const history = this.#historyOf(region.id);
      history.states.push(region);
      history.drains = region.maintenance.isDraining;
    }
  }

  /** U1, U2: a write takes effect. */
  onWrite(region: Region, index: number, ops: readonly WriteOp[]): void {
    const mode = modeOf(region);
    if (mode === 'available') {
      return;
    }
    this.#tally.add(`writes while ${mode}`);
    if (mode !== 'draining') {
      violated('U1', `entry ${index} writes to region ${region.id}, which is ${mode}`);
    }
    if (ops.some(storesValue)) {
      violated('U2', `entry ${index} stores a value in region ${region.id}, which is draining`);
    }
  }

  /** U3: a command takes effect. */
  onCommand(region: Region, index: number, type: AdminType): void {
    if (type === 'compute-hash') {
      this.#historyOf(region.id).isCompared = true;
    }
    const { lock } = region.maintenance ?? {};
    if (lock !== undefined && CHANGES_REGION.has(type)) {
      violated('U3', `${type} at index ${index} changes region ${region.id}, which ${lock.holder} has locked`);
    }
    if (modeOf(region) === 'unavailable' && READS_DATA.has(type)) {
      violated('U3', `${type} at index ${index} changes region ${region.id}, which is unavailable`);
    }
  }

  /** U3, U5: the state of a region changes. */
  onChange(before: Region, after: Region, index: number, rows: number): void {
    const history = this.#historyOf(after.id);
    const { isCompared } = history;
    history.isCompared = false;
    history.states.push(after);
    const next = after.maintenance as Maintenance;
    const where = `the change of region ${after.id} to ${next.mode} at index ${index}`;
    this.#tally.add(`regions ${next.lock === undefined ? next.mode : `locked by ${next.lock.kind}`}`);
    if (next.version !== (before.maintenance?.version ?? 0) + 1) {
      violated('U3', `${where} makes version ${next.version} of ${before.maintenance?.version ?? 0}`);
    }
    const old = before.maintenance;
    const asked = this.#asked.get(next.changeId);
    this.#checkRecorded(history, next, asked, where);
    const isOwn = old !== undefined && next.changeId.includes('/');
    const isDrained = isOwn && next.changeId.endsWith('/drained');
    if (isDrained) {
      this.#tally.add('drains over');
      if (rows > 0 || old.mode !== 'draining' || old.lock !== undefined) {
        violated('U5', `${where} ends the drain of a region that is locked, or ${old.mode} with ${rows} rows`);
      }
    } else if (isOwn) {
      this.#rowsAt.set(`${after.id}@${after.epoch.version}`, rows);
      this.#checkOwn(old, next, isCompared, where);
    } else if (old?.lock !== undefined && asked !== undefined && asked.holder !== old.lock.holder) {
      violated('U3', `${where} was not made by ${old.lock.holder}, who has locked it`);
    }
    const own = isDrained ? AFTER[old.afterDrain ?? 'merge'] : (old?.lock?.returnsTo ?? 'resume');
    const to = asked?.to ?? (isOwn ? own : next.mode);
    const wanted = to !== 'resume' ? to : history.drains ? 'draining' : 'available';
    if (next.mode !== wanted && !next.changeId.endsWith('/unclear')) {
      violated('U6', `${where} was to make it ${wanted}`);
    }
    history.drains = next.mode === 'draining' || (next.mode !== 'available' && history.drains);
  }

  /**
   * U6: later checks read from the state when it ends, where it returns to and whose data count. So these must be what was
   * asked for. The placement service chooses where a reload returns to: never to a pause that the region was not in.
   */
  #checkRecorded({ states }: History, next: Maintenance, asked: MaintenanceChange | undefined, where: string): void {
    const { lock, mode } = next;
    const before = states.at(-2)?.maintenance;
    const wasPaused = before?.mode === 'paused' || before?.lock?.returnsTo === 'paused';
    if (asked === undefined) {
      if (lock?.kind === 'reload' && lock.returnsTo !== 'resume' && !(lock.returnsTo === 'paused' && wasPaused)) {
        violated('U6', `${where} is a reload that returns to ${lock.returnsTo} from ${before?.mode ?? UNTOUCHED}`);
      }
      return;
    }
    const textOf = (one: Pick<Maintenance, 'lock'>, resumeAtMs: number): string =>
      JSON.stringify([resumeAtMs, one.lock?.kind, one.lock?.holder, one.lock?.returnsTo, one.lock?.storeId]);
    const recorded = textOf(next, next.resumeAtMs);
    const wanted = textOf(asked, mode === 'paused' || mode === 'unavailable' ? asked.resumeAtMs : 0);
    const isPlanLost =
      mode === 'draining' && asked.afterDrain !== undefined && (next.afterDrain ?? 'none') !== asked.afterDrain;
    if (recorded !== wanted || isPlanLost) {
      violated(
        'U6',
        `${where} records ${recorded}, then ${next.afterDrain}; asked was ${wanted}, then ${asked.afterDrain}`,
      );
    }
  }

  /** U5: the leader changes a state by itself when its time is over, or when a reload has compared the replicas. */
  #checkOwn(old: Maintenance, next: Maintenance, isCompared: boolean, where: string): void {
    if (old.lock?.kind === 'reload') {
      this.#tally.add('reloads finished');
      if (!isCompared) {
        violated('U5', `${where} ends a reload without a comparison`);
      }
      return;
    }
    this.#tally.add('pauses over');
    if (old.lock !== undefined || old.resumeAtMs === 0 || next.sinceMs < old.resumeAtMs) {
      violated('U5', `${where} ends at ${next.sinceMs} what was to last until ${old.resumeAtMs}`);
    }
  }

  /** U9: a replica that comes out of a reload knows as many keys as a scan finds. @param keys what it believes */
  onReloaded(region: Region, keys: number, where: string): void {
    const rows = this.#rowsAt.get(`${region.id}@${region.epoch.version}`);
    if (rows !== undefined && region.maintenance?.changeId.endsWith('/done') === true) {
      this.#tally.add('statistics after reloads');
      if (keys !== rows) {
        violated('U9', `${where} counts ${keys} keys after a reload; there are ${rows}`);
      }
    }
  }

  /** U11: no reload begins before the one before has ended. @param job as the placement service has it now */
  onReloadJob(job: ReloadJob | undefined): void {
    const before = this.#job;
    if (job !== undefined && before !== undefined && job.id !== before.id && before.left.length > 0) {
      violated('U11', `reload ${job.id} begins while reload ${before.id} has done ${before.done} of ${before.total}`);
    }
    this.#job = job ?? before;
  }

  /** U4: regions become one only if nobody loses a state by it. */
  onJoin(target: Region, source: Region, sourceRows: number): void {
    const [from, to] = [modeOf(source), modeOf(target)];
    const isRetired = from === 'draining' && to === 'available' && sourceRows === 0;
    if (from !== to && !isRetired) {
      violated(
        'U4',
        `region ${source.id}, ${from} with ${sourceRows} rows, becomes part of region ${target.id}, which is ${to}`,
      );
    }
    if (from !== 'available') {
      this.#tally.add(isRetired ? 'drained regions merged away' : `merges while ${from}`);
    }
  }

  /** U3: a leader agreed to hand over the lead. @param known the region as that leader had it */
  onTransfer(known: Region, isOther: boolean): void {
    if (known.maintenance?.lock !== undefined && isOther) {
      violated('U3', `region ${known.id} is handed over, though ${known.maintenance.lock.holder} has locked it`);
    }
  }

  // ------------------------------------------------------------------------------------------ what people are told

  asking(region: number, change: MaintenanceChange): ChangeTicket {
    this.#asked.set(change.changeId, change);
    return { region, change, states: this.#histories.get(region)?.states.length ?? 0 };
  }

  /** U6: who is told that a region is in a state finds it so: it was in it between the request and its answer. */
  onTold({ region, change, states }: ChangeTicket, answer: Region | undefined): void {
    const seen = this.#histories.get(region)?.states.slice(Math.max(0, states - 1)) ?? [];
    const fits = (state: Region): boolean =>
      change.to === 'resume'
        ? modeOf(state) === 'available' || modeOf(state) === 'draining'
        : modeOf(state) === change.to || state.maintenance?.changeId === change.changeId;
    const wasUntouched = states === 0 && (change.to === 'available' || change.to === 'resume');
    if (!seen.some(fits) && !wasUntouched) {
      violated(
        'U6',
        `${change.changeId} is told that region ${region} is ${change.to}; since it asked the region was ${seen.map(modeOf).join(', ') || UNTOUCHED}`,
      );
    }
    const changeId = answer?.maintenance?.changeId;
    if (changeId !== undefined && !this.#told.has(changeId)) {
      this.#told.set(changeId, this.#told.size + 1);
    }
  }

  /** Answers so far to people who changed a region. */
  get told(): number {
    return this.#told.size;
  }

  /** U1: nobody begins to read in a region after somebody was told that it rests. */
  onRead(region: Region, toldBefore: number): void {
    const mode = modeOf(region);
    const told = this.#told.get(region.maintenance?.changeId ?? '');
    if ((mode === 'paused' || mode === 'unavailable') && told !== undefined && told <= toldBefore) {
      violated('U1', `region ${region.id} was known to be ${mode} before a read was asked for, and answers it`);
    }
    if (mode === 'draining') {
      this.#tally.add('reads while draining');
    }
  }

  /** U6: a refusal names a state that the region was in, and one that refuses such a request. */
  onRefused(error: MaintenanceError, ops: readonly WriteOp[] | undefined): void {
    this.#tally.add(`refused as ${error.code}`);
    if (error.code === 'StorageError') {
      // The word of a store that has ended, not of a state. One that ends without a fault of its disk fails the history.
      return;
    }
    const mode = REFUSED_AS[error.code];
    const states = this.#histories.get(error.regionId)?.states ?? [];
    if (!states.some((state) => modeOf(state) === mode && state.maintenance?.sinceMs === error.sinceMs)) {
      violated('U6', `a request is refused with ${error.code} by region ${error.regionId}, which was never so`);
    }
    if (mode === 'draining' && ops?.some(storesValue) !== true) {
      violated('U6', `region ${error.regionId} is draining and refuses a request that stores nothing`);
    }
  }
}
