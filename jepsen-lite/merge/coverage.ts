/** What the merge campaign must cover: every fault at every phase, and every path of a store through a merge. */
import { MERGE_PATHS } from '../../src/meta/merge-path.ts';
import type { Table } from '../report/tables.ts';
import type { Plan } from '../run/plan.ts';
import { notesOf, type RunRecord } from '../run/record.ts';

export const PHASES = ['prepare', 'frozen', 'catch-up', 'commit', 'rollback', 'snapshot'] as const;
export type MergePhase = (typeof PHASES)[number];

export const OUTAGES = ['kill', 'pause', 'stall'] as const;
export type Outage = (typeof OUTAGES)[number];

export interface Aim {
  /** The name of its fault in a plan. */
  readonly name: string;
  readonly phase: MergePhase;
  readonly outage: Outage;
}

const nameOf = (outage: Outage, phase: MergePhase): string => `${outage}-at-${phase}`;

/** The first six visit every phase, so that a broken one is found early. */
export const AIMS: readonly Aim[] = OUTAGES.flatMap((outage) =>
  PHASES.map((phase) => ({ name: nameOf(outage, phase), phase, outage })),
);

export const aimsAtMerges = (plan: Plan | undefined): boolean =>
  AIMS.some(({ name }) => plan?.faults.some((fault) => fault.name === name));

/** Returns a sentence for each path that the run should have taken and did not. */
export function untakenPaths(record: RunRecord): string[] {
  if (!aimsAtMerges(record.plan)) {
    return [];
  }
  const taken = notesOf(record, 'merge-path');
  const untaken = MERGE_PATHS.filter((path) => !taken.some((note) => note.path === path));
  return [
    ...untaken.map((path) => `no store took the path ${path} through a merge`),
    ...(taken.some(({ missing }) => missing > 0) ? [] : ['no catch-up needed the entries that CommitMerge carries']),
  ];
}

export interface MergeCoverage {
  /** For each phase and outage, how many of the attempts hit a store at that phase. */
  readonly phases: Table;
  readonly paths: Table;
}

export function mergeCoverage(record: RunRecord): MergeCoverage | undefined {
  if (!aimsAtMerges(record.plan)) {
    return undefined;
  }
  const hits = (name: string): string => {
    const attempts = record.nemesis.filter(({ what }) => what === name);
    return `${attempts.filter(({ hadEffect }) => hadEffect).length} of ${attempts.length}`;
  };
  return {
    phases: PHASES.map((phase) => ({
      phase,
      ...Object.fromEntries(OUTAGES.map((outage) => [outage, hits(nameOf(outage, phase))])),
    })),
    paths: MERGE_PATHS.map((path) => {
      const notes = notesOf(record, 'merge-path').filter((note) => note.path === path);
      return {
        path,
        taken: notes.length,
        entries: notes.reduce((sum, { entries }) => sum + entries, 0),
        'from-commit-merge': notes.reduce((sum, { missing }) => sum + missing, 0),
      };
    }),
  };
}
