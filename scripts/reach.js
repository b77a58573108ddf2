/** Follows the imports of built files, to find out what a package must contain. */
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

/** As the compilers write them: statements at the start of a line, and calls. */
const IMPORT = /(?:^(?:import|export) (?:[^'";]* from )?|\b(?:import|require)\(\s*)['"]([^'"]+)['"]/gm;

/** Returns the files that the entries lead to, and the packages that those name. Declarations lead only to declarations. */
export function reach(entries) {
  const files = new Set(entries);
  const packages = new Set();
  for (const file of files) {
    // The limit on the length of lines can break a line inside a string.
    for (const [, specifier] of readFileSync(file, 'utf8').replaceAll('\\\n', '').matchAll(IMPORT)) {
      if (specifier.startsWith('.')) {
        files.add(join(dirname(file), file.endsWith('.d.ts') ? specifier.replace(/\.[jt]s$/, '.d.ts') : specifier));
      } else {
        packages.add(/^(@[^/]+\/)?[^/]+/.exec(specifier)[0]);
      }
    }
  }
  return { files, packages };
}
