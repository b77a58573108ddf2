/** All faults by name. */
import { MERGE_FAULTS } from '../merge/faults.ts';
import { named, type Plan } from '../run/plan.ts';
import { ARCHIVE_FAULTS } from './archive.ts';
import { KILL_CLIENT } from './clients.ts';
import { CLOCK_FAULTS } from './clocks.ts';
import { CONSUMER_FAULTS } from './consumers.ts';
import { DAMAGE_FAULTS } from './damage.ts';
import { DEGRADED_FAULTS } from './degraded.ts';
import { DISK_FAULTS } from './disks.ts';
import type { Fault, Need } from './fault.ts';
import { LATE_VOTES } from './late-votes.ts';
import { LINK_FAULTS } from './links.ts';
import { MAINTENANCE_FAULTS } from './maintenance.ts';
import { MERGE_ROLLBACK } from './merge-rollback.ts';
import { OVERLOAD } from './overload.ts';
import { PLACEMENT_FAULTS } from './placement.ts';
import { PROCESS_FAULTS } from './processes.ts';

export const FAULTS: readonly Fault[] = [
  ...PROCESS_FAULTS,
  ...LINK_FAULTS,
  LATE_VOTES,
  ...DEGRADED_FAULTS,
  ...DISK_FAULTS,
  ...DAMAGE_FAULTS,
  ...CLOCK_FAULTS,
  ...PLACEMENT_FAULTS,
  ...MAINTENANCE_FAULTS,
  ...CONSUMER_FAULTS,
  ...ARCHIVE_FAULTS,
  MERGE_ROLLBACK,
  KILL_CLIENT,
  OVERLOAD,
];

/** The faults of the merge campaign need the regions to themselves, so `FAULTS` does not offer them. @throws RunFailure */
export const faultNamed = (name: string): Fault => named('fault', [...FAULTS, ...MERGE_FAULTS], name);

export const needs = ({ faults }: Plan, need: Need): boolean =>
  faults.some(({ name }) => faultNamed(name).needs?.includes(need));
