/** Writes the script of the short commands and its bytecode, as `src/cli/precompiled.ts` loads them. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setFlagsFromString } from 'node:v8';
import { Script } from 'node:vm';
import { crc32 } from 'node:zlib';
import { build } from 'esbuild';

const GROUPS = ['./kv/commands.ts', './ctl/commands.ts', './completion.ts'];

const withoutOtherGroups = {
  name: 'without-other-groups',
  setup(context) {
    context.onResolve({ filter: /^\.\// }, ({ kind, importer, path }) =>
      kind === 'dynamic-import' && importer.endsWith('command-groups.ts') && !GROUPS.includes(path)
        ? { path, external: true }
        : undefined,
    );
  },
};

/** @param external packages that stay where npm installs them */
export async function precompile(root, directory, external) {
  const { outputFiles } = await build({
    entryPoints: ['src/cli/in-process.ts'],
    absWorkingDir: root,
    write: false,
    bundle: true,
    external,
    plugins: [withoutOtherGroups],
    platform: 'node',
    format: 'cjs',
    target: 'node20',
    // A script has no loader of modules.
    supported: { 'dynamic-import': false },
    define: { 'import.meta.url': 'scriptUrl' },
    banner: { js: "(function (require, scriptUrl) { 'use strict'; const module = {};" },
    footer: { js: 'return module.exports; })' },
    // Names are not needed, because `--debug` does not use this script.
    minify: true,
    lineLimit: 500,
    logLevel: 'warning',
  });
  const [{ text }] = outputFiles;
  // V8 would compile each function at its first call. It takes bytecode only if that was saved under the usual flags.
  setFlagsFromString('--no-lazy');
  const script = new Script(text, { filename: 'short-commands.cjs' });
  setFlagsFromString('--lazy');
  const bytecode = script.createCachedData();
  const checksum = Buffer.alloc(4);
  checksum.writeUInt32LE(crc32(bytecode, crc32(text)));
  writeFileSync(join(directory, 'short-commands.cjs'), text);
  writeFileSync(
    join(directory, `short-commands.${process.version}-${process.platform}-${process.arch}.bytecode`),
    Buffer.concat([bytecode, checksum]),
  );
}
