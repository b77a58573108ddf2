/** Tells the product's code from the simulator's in the bundle, by the comment that esbuild puts before each module. */

/** Marks the simulator's own copy of a module. */
export const COPY_SUFFIX = '?simulator';

export interface BundledModule {
  readonly path: string;
  readonly isProduct: boolean;
  readonly code: string;
  /** Where the module begins in the bundle, counted from zero. */
  readonly offset: number;
  readonly line: number;
}

export function modulesOf(bundle: string): BundledModule[] {
  let [offset, line] = [0, 0];
  return bundle.split(/^(?=\/\/ \S+$)/m).map((code) => {
    const path = /^\/\/ (\S+)/.exec(code)?.[1] ?? '';
    const module = { path, isProduct: path.startsWith('src/') && !path.endsWith(COPY_SUFFIX), code, offset, line };
    offset += code.length;
    line += code.split('\n').length - 1;
    return module;
  });
}
