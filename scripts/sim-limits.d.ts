import type { misfit } from './planting.js';

type Edits = Parameters<typeof misfit>[0];

export const LIMITS: readonly string[];
export function withVariableLimits(defect?: Edits): Edits;
