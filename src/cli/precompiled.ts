/**
 * Short commands and the start of a store spend up to half of their time on being compiled. The build makes one script for each, and
 * keeps V8's bytecode beside it. A Node other than the one that built compiles the script as usual.
 */
import { createRequire } from 'node:module';
import type * as InProcess from './in-process.ts';

// An import would evaluate every lazy export of these modules.
const { existsSync, readFileSync } = process.getBuiltinModule('node:fs');
const { Script } = process.getBuiltinModule('node:vm');
const { crc32 } = process.getBuiltinModule('node:zlib');

/** Their script has the code of no other commands. */
const SHORT_COMMANDS: ReadonlySet<string | undefined> = new Set([
  'get',
  'put',
  'del',
  'cas',
  'txn',
  'scan',
  'count',
  'ttl',
  'touch',
  'incr',
  'ctl',
]);

type Program = typeof InProcess;

/**
 * V8 does not verify bytecode and crashes on a corrupt file. So the file ends with a CRC-32 of the script and the bytecode.
 * Returns undefined if the file is missing, unreadable or corrupt; the script is then compiled as usual.
 */
function verifiedBytecode(file: URL, script: Buffer): Buffer | undefined {
  try {
    const content = readFileSync(file);
    const bytecode = content.subarray(0, -4);
    return crc32(bytecode, crc32(script)) === content.readUInt32LE(bytecode.length) ? bytecode : undefined;
  } catch {
    return undefined;
  }
}

function scriptFor(args: readonly string[]): string | undefined {
  if (args[0] === 'server') {
    return 'server';
  }
  return SHORT_COMMANDS.has(args[0] === '__complete' ? args[2] : args[0]) ? 'short-commands' : undefined;
}

/** The program for a command line; undefined for other commands, for traces of the sources, and where nothing is built. */
export function precompiledFor(args: readonly string[]): Program | undefined {
  const name = scriptFor(args);
  const source = new URL(`${name}.cjs`, import.meta.url);
  if (name === undefined || args.includes('--debug') || !existsSync(source)) {
    return undefined;
  }
  const bytecode = new URL(`${name}.${process.version}-${process.platform}-${process.arch}.bytecode`, source);
  const text = readFileSync(source);
  const script = new Script(text.toString(), {
    filename: source.href,
    cachedData: verifiedBytecode(bytecode, text),
  });
  const load = script.runInThisContext() as (require: NodeJS.Require, url: string) => Program;
  return load(createRequire(source), source.href);
}
