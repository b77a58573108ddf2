/** Writes the scripts and the bytecode that `src/cli/precompiled.ts` loads. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { setFlagsFromString } from 'node:v8';
import { Script } from 'node:vm';
import { crc32 } from 'node:zlib';
import { build } from 'esbuild';
import { COMPACT } from './bundle-library.js';
import { lineMap } from './line-map.js';

const SCRIPTS = [
  {
    name: 'short-commands',
    groups: ['./kv/commands.ts', './ctl/commands.ts', './completion.ts'],
    // Names are not needed, because `--debug` does not use this script.
    options: { minify: true },
  },
  { name: 'server', groups: ['./run/index.ts'], options: { sourcemap: 'external', sourcesContent: false } },
];

/** These commands are in the group of `server`, but never run from a script. */
const OTHER_RUN_COMMANDS = /cli[\\/]run[\\/](pd|dev)[\w-]*\.ts$/;

const withoutOtherCommands = (groups) => ({
  name: 'without-other-commands',
  setup(context) {
    context.onResolve({ filter: /^\./ }, ({ kind, importer, path }) => {
      const isOther = importer.endsWith('command-groups.ts')
        ? !groups.includes(path)
        : OTHER_RUN_COMMANDS.test(importer);
      return kind === 'dynamic-import' && isOther ? { path, external: true } : undefined;
    });
  },
});

async function writeScript(root, directory, external, { name, groups, options }) {
  const filename = `${name}.cjs`;
  // The map and the bytecode both refer to the final place of the script, so that a stack trace leads to the sources.
  const outfile = join(root, 'dist', 'cli', filename);
  const { outputFiles } = await build({
    entryPoints: ['src/cli/in-process.ts'],
    absWorkingDir: root,
    outfile,
    write: false,
    bundle: true,
    external,
    plugins: [withoutOtherCommands(groups)],
    platform: 'node',
    format: 'cjs',
    target: 'node26',
    // A script has no loader of modules.
    supported: { 'dynamic-import': false },
    define: { 'import.meta.url': 'scriptUrl' },
    banner: { js: "(function (require, scriptUrl) { 'use strict'; const module = {};" },
    footer: { js: 'return module.exports; })' },
    ...COMPACT,
    ...options,
    logLevel: 'warning',
  });
  const { text } = outputFiles.find(({ path }) => path.endsWith(filename));
  const map = outputFiles.find(({ path }) => path.endsWith('.map'));
  if (map !== undefined) {
    writeFileSync(join(directory, `${filename}.map`), lineMap(map.text));
  }
  // V8 would compile each function at its first call. It takes bytecode only if that was saved under the usual flags.
  setFlagsFromString('--no-lazy');
  const script = new Script(text, { filename: pathToFileURL(outfile).href });
  setFlagsFromString('--lazy');
  const bytecode = script.createCachedData();
  const checksum = Buffer.alloc(4);
  checksum.writeUInt32LE(crc32(bytecode, crc32(text)));
  writeFileSync(join(directory, filename), text);
  writeFileSync(
    join(directory, `${name}.${process.version}-${process.platform}-${process.arch}.bytecode`),
    Buffer.concat([bytecode, checksum]),
  );
}

/** @param external packages that stay where npm installs them */
export async function precompile(root, directory, external) {
  for (const script of SCRIPTS) {
    await writeScript(root, directory, external, script);
  }
}
