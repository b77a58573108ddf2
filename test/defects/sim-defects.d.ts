import type { Defect } from '../../scripts/planting.js';

export interface SimDefect extends Defect {
  /** What it breaks. */
  readonly room: string;
  /** The profile that should find it. */
  readonly profile: string;
  /** The file of tests that should find it instead. */
  readonly test: string | undefined;
}

export declare const DEFECTS: readonly SimDefect[];
export declare function findDefect(name: string): Defect | undefined;
