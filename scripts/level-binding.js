/**
 * Builds the native part of `classic-level` from the sources that the package ships, changed so that LevelDB verifies every
 * block that it reads. `src/engine/level-binding.ts` loads the result. The build needs Linux, a C++ compiler (`CXX`, or `c++`)
 * and the headers that come with Node.js. It downloads nothing.
 */
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';

const LEVELDB = 'deps/leveldb/leveldb-1.20';

/** Each text must occur exactly once in its file. */
const CHANGES = [
  {
    // Gets, iterators and compactions all read through `ReadBlock`. It copies the block first, because the bytes of a file
    // mapping can change after they were verified, and LevelDB would keep using them as the table's filter or index.
    file: `${LEVELDB}/table/format.cc`,
    from: '  if (options.verify_checksums) {\n',
    to: '  if (data != buf) data = static_cast<const char*>(memcpy(buf, data, n + kBlockTrailerSize));\n  {\n',
  },
  {
    // An iterator skips a block that it cannot read. `NextWorker` reported that only at the end of the range.
    file: 'binding.cc',
    from: '    if (!ok_) {\n      SetStatus(iterator_->Status());\n    }\n',
    to: '    SetStatus(iterator_->Status());\n',
  },
];

/** The assertions of LevelDB stay on, as they do in the prebuilt binary. */
const COMPILE_FLAGS = [
  ...['-std=gnu++17', '-O2', '-w', '-fPIC', '-pthread', '-fno-exceptions', '-fno-rtti', '-fvisibility=hidden'],
  ...['-ffunction-sections', '-fdata-sections'],
  ...['SNAPPY', 'HAVE_CONFIG_H', 'LEVELDB_PLATFORM_POSIX', 'OS_LINUX'].map((name) => `-D${name}=1`),
  ...['-DNODE_GYP_MODULE_NAME=classic_level', '-D_FILE_OFFSET_BITS=64'],
  ...['.', LEVELDB, `${LEVELDB}/include`, 'deps/snappy/linux', 'deps/snappy/snappy'].map((path) => `-I${path}`),
];
/** This file asks the processor before it uses the CRC instruction. No other file may be compiled for that instruction set. */
const CRC_SOURCE = `${LEVELDB}/port/port_posix_sse.cc`;
const CRC_FLAGS = process.arch === 'x64' ? ['-msse4.2', '-DLEVELDB_PLATFORM_POSIX_SSE'] : [];
/** With `-z now`, a symbol that a machine lacks fails the load, and not a later call. */
const LINK_FLAGS = ['-shared', '-pthread', '-s', '-Wl,-z,now,--gc-sections,--exclude-libs,ALL'];
/** The machine that runs the package may have an older C++ library than the one that built it. */
const STATIC_FLAGS = ['-static-libstdc++', '-static-libgcc'];

/** The machine cannot build the binding, which does not fail the build of braid. */
class CannotBuildError extends Error {}

async function runCompiler(directory, args) {
  const [compiler, ...options] = (process.env.CXX?.trim() || 'c++').split(/\s+/);
  try {
    await promisify(execFile)(compiler, [...options, ...args], { cwd: directory });
  } catch (error) {
    throw new CannotBuildError(
      error.code === 'ENOENT'
        ? `there is no C++ compiler "${compiler}"`
        : `${compiler} failed: ${error.stderr?.trim() || error.message}`,
    );
  }
}

function copyChangedSources(packageDirectory, directory) {
  for (const name of ['binding.cc', 'deps']) {
    cpSync(join(packageDirectory, name), join(directory, name), { recursive: true, dereference: true });
  }
  for (const { file, from, to } of CHANGES) {
    const parts = readFileSync(join(directory, file), 'utf8').split(from);
    if (parts.length !== 2) {
      throw new Error(`the change to ${file} does not fit this version of classic-level`);
    }
    writeFileSync(join(directory, file), parts.join(to));
  }
}

/** Returns the files that the package itself compiles on Linux. */
function librarySources(directory) {
  const listed = (file, pattern) => [...readFileSync(join(directory, file), 'utf8').matchAll(pattern)];
  return [
    ...listed('deps/leveldb/leveldb.gyp', /"leveldb-<\(ldbversion\)\/(.+\.cc)"/g).map(([, at]) => `${LEVELDB}/${at}`),
    ...listed('deps/snappy/snappy.gyp', /"(snappy\/.+\.cc)"/g).map(([, at]) => `deps/snappy/${at}`),
  ];
}

/** Leaves `binding.node` in the directory. */
async function compile(packageDirectory, directory) {
  const headers = join(dirname(process.execPath), '../include/node');
  if (!existsSync(join(headers, 'node_api.h'))) {
    throw new CannotBuildError(`the headers of Node.js are not in ${headers}`);
  }
  await runCompiler(directory, ['--version']);
  process.stderr.write('Compiling the LevelDB binding. This takes about 15 seconds, and is done only once.\n');
  copyChangedSources(packageDirectory, directory);
  // Few large units compile several times faster than forty small ones, which would each parse the standard headers.
  const sources = librarySources(directory).filter((path) => path !== CRC_SOURCE && !path.includes('/memenv/'));
  // `comparator.cc` and `env_posix.cc` define the same name, so they go into different units.
  const isInCore = (path) => path.startsWith(`${LEVELDB}/db/`) || path.endsWith('/comparator.cc');
  const units = { 'core.cc': sources.filter(isInCore), 'rest.cc': sources.filter((path) => !isInCore(path)) };
  for (const [name, paths] of Object.entries(units)) {
    writeFileSync(join(directory, name), paths.map((path) => `#include "${path}"\n`).join(''));
  }
  const macros = dirname(createRequire(join(packageDirectory, 'package.json')).resolve('napi-macros'));
  const jobs = [['core.cc'], ['rest.cc'], ['binding.cc', `-I${headers}`, `-I${macros}`], [CRC_SOURCE, ...CRC_FLAGS]];
  const results = await Promise.allSettled(
    jobs.map((job, i) => runCompiler(directory, [...COMPILE_FLAGS, '-c', ...job, '-o', `${i}.o`])),
  );
  const failed = results.find(({ status }) => status === 'rejected');
  if (failed !== undefined) {
    throw failed.reason;
  }
  const link = [...LINK_FLAGS, ...jobs.map((_, i) => `${i}.o`), '-o', 'binding.node'];
  // Some distributions install the static library separately.
  await runCompiler(directory, [...link, ...STATIC_FLAGS]).catch(() => runCompiler(directory, link));
}

/**
 * Compiles the binding unless `.tmp/level-binding` has it. Returns its `file`, the `path` that it gets within `dist/`, and the
 * `licenses` of what it contains. Returns undefined, and says why, if this machine cannot build it.
 */
export async function levelBinding(root) {
  if (process.platform !== 'linux') {
    return undefined;
  }
  const level = createRequire(join(root, 'package.json')).resolve('level');
  const packageDirectory = dirname(createRequire(level).resolve('classic-level'));
  const read = (path) => readFileSync(join(packageDirectory, path), 'utf8');
  const { version } = JSON.parse(read('package.json'));
  process.report.excludeNetwork = true;
  const glibc = process.report.getReport().header.glibcVersionRuntime;
  const key = createHash('sha256')
    .update(`${version} ${process.arch} ${glibc}`)
    .update(readFileSync(import.meta.filename));
  const cache = join(root, '.tmp', 'level-binding');
  const file = join(cache, `${key.digest('hex').slice(0, 16)}.node`);
  if (!existsSync(file)) {
    mkdirSync(cache, { recursive: true });
    const directory = mkdtempSync(join(cache, 'build-'));
    try {
      await compile(packageDirectory, directory);
      renameSync(join(directory, 'binding.node'), file);
    } catch (error) {
      if (!(error instanceof CannotBuildError)) {
        throw error;
      }
      process.stderr.write(
        `braid is built without the LevelDB binding that verifies checksums, because ${error.message}\n` +
          'It runs, but "braid ctl check production" fails; see docs/reference/platforms.md.\n',
      );
      return undefined;
    } finally {
      rmSync(directory, { recursive: true, force: true });
    }
  }
  return {
    file,
    // The loader of `classic-level` looks for this layout. The binary fits only the JavaScript of the same version.
    path: `native/classic-level-${version}/prebuilds/linux-${process.arch}/classic-level.node`,
    licenses: ['LICENSE', `${LEVELDB}/LICENSE`, 'deps/snappy/snappy/COPYING'].map(read).join('\n\n---\n\n'),
  };
}
