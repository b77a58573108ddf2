import type { Defect, Edit } from '../../scripts/planting.js';

export declare const RAFT_DEFECTS: readonly Defect[];
export declare function raftEdits(name: string): readonly Edit[];
