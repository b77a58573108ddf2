import type { Plugin } from 'esbuild';

export interface Edit {
  /** Path from the root of the repository. */
  readonly file: string;
  readonly find: string;
  readonly replace: string;
}

export interface Defect {
  readonly name: string;
  readonly edits: readonly Edit[];
}

export declare function misfit(defect: Defect): string | undefined;
export declare function plantedSource(defect: Defect, path: string): string | undefined;
export declare function planting(defect: Defect): Plugin;
export declare function bundle(entry: string, outfile: string, defect?: Defect): Promise<void>;
export declare function bundleInParts(entry: string, outdir: string, defect: Defect): Promise<void>;
