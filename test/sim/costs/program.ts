/** Bundles `worker.ts` with the product, and runs it once for each operation, so that no operation affects the counts of another. */
import { execFile } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { build, type Plugin } from 'esbuild';
import { type Edit, planting } from '../../../scripts/planting.js';
import { COPY_SUFFIX, modulesOf } from './bundle-modules.ts';
import { type OperationName, RUNTIME, type Table } from './table.ts';
import type { MeasuredRow } from './worker.ts';

const ROOT = fileURLToPath(new URL('../../..', import.meta.url));
const HANG_MS = 600_000;

/** These flags keep V8 from doing anything that depends on real time, on other threads or on the size of the machine. */
const NODE_FLAGS = [
  '--predictable',
  '--no-opt',
  '--no-maglev',
  '--no-flush-bytecode',
  '--no-lazy-feedback-allocation',
  '--no-incremental-marking',
  '--no-allocation-site-pretenuring',
  '--min-semi-space-size=32',
  '--max-semi-space-size=32',
  '--initial-old-space-size=512',
  '--max-old-space-size=1024',
  '--sampling-heap-profiler-suppress-randomness',
  '--expose-gc',
];

const constant = (file: string, name: string, value: number): Edit => ({
  file: `src/${file}.ts`,
  find: `const ${name}`,
  replace: `const ${name} = ${value}, REPLACED_${name}`,
});

const EDITS: readonly Edit[] = [
  // Virtual time cannot wait for a real thread.
  constant('backup/format/frame', 'THREAD_POOL_BYTES_MIN', Infinity),
  // History expires after seconds, because simulating its usual ten minutes would take most of the run.
  constant('backup/archive/supervision', 'STREAM_RETENTION_MS', 10_000),
  constant('meta/capture', 'STREAM_GRACE_MS', 10_000),
  { file: 'src/changestream/pace.ts', find: 'retention * MINUTE_MS', replace: '10_000' },
];

/** The simulator uses some of the product's utilities. It gets its own copy of them, whose work is not counted. */
const simulatorCopies: Plugin = {
  name: 'simulator-copies',
  setup(context) {
    context.onResolve({ filter: /\/(assert|bytes|key-map|rng)\.ts$|^sorted-btree$/ }, ({ path, importer }) =>
      importer.startsWith(join(ROOT, 'test')) || importer.endsWith(COPY_SUFFIX)
        ? { path: createRequire(importer).resolve(path), suffix: COPY_SUFFIX }
        : undefined,
    );
  },
};

/** The content of a buffer is outside V8's heap, so the product's allocations are redirected to `buffers.ts`. */
const withCountedBuffers = (code: string): string =>
  code
    .replaceAll(/\bnew (ArrayBuffer|(?:Big)?(?:Uint|Int|Float)\d+Array)\(/g, 'countedBuffers.$1(')
    .replaceAll(/\bBuffer\.(alloc|allocUnsafe|allocUnsafeSlow|concat|from)\(/g, 'countedBuffers.$1(');

async function workerCode(planted: readonly Edit[]): Promise<string> {
  const { outputFiles } = await build({
    absWorkingDir: ROOT,
    entryPoints: ['test/sim/costs/worker.ts'],
    bundle: true,
    write: false,
    platform: 'node',
    format: 'esm',
    target: 'node26',
    packages: 'external',
    logLevel: 'error',
    plugins: [simulatorCopies, planting({ name: 'of test/sim/costs/program.ts', edits: [...EDITS, ...planted] })],
  });
  return modulesOf(outputFiles[0]!.text)
    .map(({ isProduct, code }) => (isProduct ? withCountedBuffers(code) : code))
    .join('');
}

export interface MeasureOptions {
  /** Changes to the product's source, for this measurement only. */
  readonly planted?: readonly Edit[];
  readonly samplesHeap?: boolean;
}

export async function measure(
  operations: readonly OperationName[],
  { planted = [], samplesHeap = false }: MeasureOptions = {},
): Promise<MeasuredRow[]> {
  // The bundle must be inside the repository to find the installed packages.
  const cache = join(ROOT, 'node_modules', '.cache');
  mkdirSync(cache, { recursive: true });
  const folder = mkdtempSync(join(cache, 'costs-'));
  try {
    const program = join(folder, 'worker.mjs');
    writeFileSync(program, await workerCode(planted));
    const rows: MeasuredRow[] = [];
    for (const operation of operations) {
      // Variables such as NODE_OPTIONS would change the counts, and so would an addon that only some installations have.
      const options = { env: { MSGPACKR_NATIVE_ACCELERATION_DISABLED: 'true' }, timeout: HANG_MS, maxBuffer: Infinity };
      const { stdout } = await promisify(execFile)(
        process.execPath,
        [...NODE_FLAGS, program, operation, String(samplesHeap)],
        options,
      );
      rows.push(...(JSON.parse(stdout) as MeasuredRow[]));
    }
    return rows;
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

export const tableOf = (rows: readonly MeasuredRow[]): Table => ({
  runtime: RUNTIME,
  rows: Object.fromEntries(rows.map(({ name, costs }) => [name, costs])),
});
