/** What the members of the placement service hear from the processes of the cluster about themselves. */
import { FLOOR_LEVEL } from '../../meta/feature-level.ts';
import type { ProcessReport } from '../../meta/heartbeat.ts';

/** What a process was last heard to say. */
export interface ProcessSight {
  /** Its clock minus the monotonic clock of this process; undefined if it does not tell. */
  readonly offsetMs: number | undefined;
  readonly featureLevel: number;
  /** Of its program; empty if it does not say. */
  readonly version: string;
}

/** A placement member as another one sees it. */
export interface MemberSight {
  readonly id: number;
  readonly name: string;
  /** Undefined until this process has heard from it. */
  readonly sight: ProcessSight | undefined;
}

/** @param monoMs when the report arrived */
export const sightOf = (report: ProcessReport | undefined, monoMs: number): ProcessSight => ({
  offsetMs: report && report.wallMs - monoMs,
  featureLevel: report?.featureLevel ?? FLOOR_LEVEL,
  version: report?.version ?? '',
});
