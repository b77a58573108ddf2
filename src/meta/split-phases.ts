/** With `region-initial-size`, the size at which a store splits grows in phases with its number of regions. */

/** A phase lasts until the store has `regions` regions. It splits at `factor` times the initial size. */
const EARLY_PHASES: readonly { readonly regions: number; readonly factor: number }[] = [
  { regions: 8, factor: 1 },
  { regions: 16, factor: 8 },
];

/** The settings by which a store splits. It reports them to PD. */
export interface SplitSettings {
  readonly regionInitialSizeBytes: number;
  readonly regionMaxSizeBytes: number;
  readonly regionMaxKeys: number;
  /** An administrator has set `region-max-size`, even if to its default. */
  readonly isMaxSizeGiven?: boolean | undefined;
}

/** Returns the phase of a store with this many regions, or undefined after the early phases. */
export function earlyPhaseOf(
  { regionInitialSizeBytes, regionMaxSizeBytes }: SplitSettings,
  regionCount: number,
): { readonly regions: number; readonly maxBytes: number } | undefined {
  const phase = EARLY_PHASES.find(({ regions }) => regionCount < regions);
  const maxBytes = regionInitialSizeBytes * (phase?.factor ?? 0);
  return phase === undefined || maxBytes === 0 || maxBytes >= regionMaxSizeBytes
    ? undefined
    : { regions: phase.regions, maxBytes };
}
