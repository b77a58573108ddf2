/** Writes the outline of every command of the first level, as `src/cli/outline.ts` reads them. */
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { gzipSync } from 'node:zlib';
import { Command } from 'commander';
import { build } from 'esbuild';

const ENTRY = "export { COMMAND_GROUPS } from './command-groups.ts'; export { outlineOf } from './outline.ts';";

export async function writeOutlines(root, directory) {
  const outdir = join(directory, 'outlining');
  await build({
    stdin: { contents: ENTRY, resolveDir: join(root, 'src/cli') },
    outdir,
    bundle: true,
    splitting: true,
    packages: 'external',
    platform: 'node',
    format: 'esm',
    target: 'node26',
  });
  const { COMMAND_GROUPS, outlineOf } = await import(pathToFileURL(join(outdir, 'stdin.js')).href);
  const program = new Command();
  for (const group of COMMAND_GROUPS) {
    (await group.load())(program, { isTyped: () => true });
  }
  rmSync(outdir, { recursive: true });
  for (const outline of outlineOf(program).commands) {
    // Every subcommand repeats the common options, so the text shrinks to a tenth.
    writeFileSync(join(directory, `outline-${outline.name}.json.gz`), gzipSync(JSON.stringify(outline)));
  }
}
