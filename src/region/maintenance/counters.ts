/** What maintenance has done on a store, for metrics. Changes are counted by the leader, so sums are the cluster's. */
import { oneEach } from '../../base/histogram.ts';
import type { RegionError } from '../../codec/region-error.ts';
import { isUndecided, type Maintenance, MAINTENANCE_MODES, type MaintenanceMode } from '../../meta/maintenance.ts';

export class MaintenanceCounters {
  /** By the mode before, then the mode after. */
  readonly transitions: Record<MaintenanceMode, Record<string, number>> = oneEach(MAINTENANCE_MODES, () => ({}));
  readonly reloads: Record<'done' | 'unclear' | 'broken', number> = { done: 0, unclear: 0, broken: 0 };
  /** By the kind of request, then the code. */
  readonly refused: Record<'read' | 'write', Record<string, number>> = { read: {}, write: {} };

  noteChange(before: Maintenance, after: Maintenance): void {
    if (before.mode !== after.mode) {
      count(this.transitions[before.mode], after.mode);
    }
    if (before.lock?.kind === 'reload') {
      const isDone = after.changeId.startsWith(`${before.lock.holder}/`) && !isUndecided(after);
      this.reloads[isDone ? 'done' : isUndecided(after) ? 'unclear' : 'broken']++;
    }
  }

  noteRefused(error: RegionError): void {
    if (error.type === 'maintenance') {
      count(this.refused[error.access], error.code);
    }
  }
}

function count(counts: Record<string, number>, name: string): void {
  counts[name] = (counts[name] ?? 0) + 1;
}
