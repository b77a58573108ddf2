/** Who may import whom: the rooms of `src/`, third-party packages, and files that nobody needs. */
import { createRequire } from 'node:module';
import { dirname } from 'node:path';
import { describe, expect, test } from 'vitest';
import { isIn, listFiles, packageOf, readSources, readText, roomOf, type SourceFile } from './source-tree.ts';

const sources = readSources('src');
const others = ['test', 'bench', 'jepsen-lite', 'scripts'].flatMap((folder) => readSources(folder, /\.(ts|js)$/));

/** Rooms that a room may import besides itself. `raft/types.ts` alone is open to codec. */
const ALLOWED: Readonly<Record<string, readonly string[]>> = {
  base: [],
  meta: ['base'],
  env: ['base'],
  gen: [],
  raft: ['base'],
  engine: ['base', 'env'],
  codec: ['base', 'meta', 'gen', 'raft/types.ts'],
  rpc: ['base', 'env', 'gen', 'codec'],
  storage: ['base', 'meta', 'env', 'codec', 'raft', 'engine'],
  region: ['base', 'meta', 'env', 'codec', 'raft', 'engine', 'storage'],
  store: ['base', 'meta', 'env', 'codec', 'raft', 'engine', 'storage', 'region'],
  kv: ['base', 'meta', 'env', 'codec', 'engine', 'storage', 'region'],
  changestream: ['base', 'meta', 'env'],
  objectstore: ['base', 'env'],
  documents: ['meta', 'client/admin/documents.ts'],
  backup: ['base', 'meta', 'table', 'env/clock.ts', 'changestream', 'taskgroup', 'client', 'documents', 'objectstore'],
  pd: ['base', 'meta', 'env', 'codec', 'raft', 'engine'],
  client: ['base', 'changestream', 'taskgroup', 'meta', 'env', 'codec', 'rpc'],
  taskgroup: ['base', 'meta', 'env', 'codec', 'changestream'],
  offline: ['base', 'meta', 'env', 'codec', 'raft', 'engine', 'storage', 'region', 'store', 'pd', 'server'],
  cli: [
    'base',
    'meta',
    'offline',
    'changestream',
    'client',
    'taskgroup',
    'backup',
    'table',
    'documents',
    'objectstore',
    'env/real/directories.ts',
  ],
  server: [
    'base',
    'meta',
    'env',
    'gen',
    'codec',
    'rpc',
    'raft',
    'engine',
    'storage',
    'region',
    'store',
    'kv',
    'changestream',
    'pd',
    'client',
    'dashboard',
  ],
  adapters: ['base', 'meta', 'client'],
  table: ['base', 'meta', 'client', 'env/real/dates.ts'],
  dashboard: ['base', 'client', 'table'],
  testing: [
    'base',
    'meta',
    'env',
    'gen',
    'codec',
    'rpc',
    'raft',
    'engine',
    'region',
    'store',
    'pd',
    'server',
    'client',
    'cli/cert/directory.ts',
    'cli/cert/files.ts',
  ],
  tour: ['base', 'env', 'engine', 'rpc', 'server/settings.ts', 'client', 'testing', 'cli'],
  'index.ts': ['base', 'changestream', 'client'],
};

/** Wider permissions of one folder. */
const FOLDER_ALLOWED: readonly (readonly [folder: string, rooms: readonly string[]])[] = [
  ['src/engine/families.ts', ['codec/data-value.ts', 'codec/txn-records.ts', 'meta/versioning.ts']],
  ['src/engine/promise-record.ts', ['codec/record.ts']],
  ['src/engine/level', ['codec/data-value.ts', 'codec/pair-frame.ts']],
  ['src/cli/run', ['dashboard', 'server', 'env', 'engine', 'rpc']],
  ['src/cli/offline', ['storage/record-walk.ts', 'storage/store-content.ts']],
  ['src/cli/cert', ['rpc/roles.ts', 'rpc/grpc/certificate-role.ts']],
];

/** The one folder that may import a package. Packages that are not listed must keep to one room. */
const PACKAGE_FOLDERS: Readonly<Record<string, string>> = {
  '@aws-sdk/client-s3': 'src/objectstore',
  '@bufbuild/protobuf': 'src/gen',
  '@grpc/grpc-js': 'src/rpc/grpc',
  '@platformatic/kafka': 'src/taskgroup/kafka',
  'age-encryption': 'src/objectstore',
  commander: 'src/cli',
  level: 'src/engine/level',
  lmdb: 'src/engine/lmdb',
  msgpackr: 'src/codec',
  pino: 'src/env/real',
  'sorted-btree': 'src/base',
};

/** Files that are started or published rather than imported. */
const ENTRY_POINTS: ReadonlySet<string> = new Set([
  'src/index.ts',
  'src/backup/index.ts',
  'src/table/index.ts',
  'src/testing/index.ts',
  'src/client/kv/msgpack-codec.ts',
  'src/adapters/level/index.ts',
  'src/adapters/keyv.ts',
  'src/adapters/unstorage.ts',
  'src/adapters/express-session.ts',
  'src/cli/main.ts',
  'src/tour/main.ts',
  'src/dashboard/page/main.tsx',
]);

interface Manifest {
  readonly dependencies: Readonly<Record<string, string>>;
  readonly optionalDependencies: Readonly<Record<string, string>>;
  readonly peerDependencies: Readonly<Record<string, string>>;
  readonly devDependencies: Readonly<Record<string, string>>;
}
const manifest = JSON.parse(readText('package.json')) as Manifest;

const isAllowed = (file: SourceFile, target: string): boolean => {
  const room = roomOf(file.path);
  const extra = FOLDER_ALLOWED.filter(([folder]) => isIn(file.path, folder)).flatMap(([, rooms]) => rooms);
  return [room, ...(ALLOWED[room] ?? []), ...extra].some((allowed) => isIn(target, `src/${allowed}`));
};

describe('rooms of src', () => {
  test('are all known to the import table', () => {
    expect([...new Set(sources.map(({ path }) => roomOf(path)))].filter((room) => !(room in ALLOWED))).toEqual([]);
  });

  test('import only the rooms they may', () => {
    const violations = sources.flatMap((file) =>
      file.imports
        .filter(({ target }) => target !== undefined && !isAllowed(file, target))
        .map(({ target }) => `${file.path} imports ${target}`),
    );
    expect(violations).toEqual([]);
  });

  test('form no cycle', () => {
    const edges = new Map<string, Set<string>>();
    for (const file of sources) {
      for (const { target } of file.imports) {
        if (target !== undefined && roomOf(target) !== roomOf(file.path)) {
          const from = roomOf(file.path);
          edges.set(from, (edges.get(from) ?? new Set()).add(roomOf(target)));
        }
      }
    }
    const cycles: string[] = [];
    const visit = (room: string, path: readonly string[]): void => {
      if (path.includes(room)) {
        cycles.push([...path.slice(path.indexOf(room)), room].join(' -> '));
        return;
      }
      for (const next of edges.get(room) ?? []) {
        visit(next, [...path, room]);
      }
    };
    for (const room of edges.keys()) {
      visit(room, []);
    }
    expect(cycles).toEqual([]);
  });

  test('region and store have no circle of files, types included', () => {
    const inside = sources.filter(({ path }) => isIn(path, 'src/region', 'src/store'));
    const left = new Map(
      inside.map(({ path, imports }) => [
        path,
        imports.flatMap(({ target }) =>
          target !== undefined && isIn(target, 'src/region', 'src/store') ? [target] : [],
        ),
      ]),
    );
    // Files whose imports are all gone go, until nothing changes; what stays is in a circle or needs one.
    for (let before = -1; before !== left.size;) {
      before = left.size;
      for (const [path, targets] of left) {
        if (!targets.some((target) => left.has(target))) {
          left.delete(path);
        }
      }
    }
    expect([...left.keys()]).toEqual([]);
  });

  test('import files that exist, with their extension', () => {
    const existing = new Set(listFiles());
    const missing = [...sources, ...others].flatMap((file) =>
      file.imports
        .filter(({ target }) => target !== undefined && !existing.has(target) && !target.startsWith('dist/'))
        .map(({ specifier }) => `${file.path} imports ${specifier}`),
    );
    expect(missing).toEqual([]);
  });

  test('hold no file that nobody imports', () => {
    const imported = new Set([...sources, ...others].flatMap(({ imports }) => imports.map(({ target }) => target)));
    const inSources = new Set(sources.flatMap(({ imports }) => imports.map(({ target }) => target)));
    const unused = sources
      .map(({ path }) => path)
      // A room's `index.ts` is its public face and may be waiting for its first user outside the tests.
      .filter((path) => !(path.endsWith('/index.ts') ? imported : inSources).has(path) && !ENTRY_POINTS.has(path));
    expect(unused).toEqual([]);
  });
});

/**
 * `state.ts` of a folder of `src/region` holds what a replica remembers of that subject: an interface `…View` of what
 * others may see, a class that only the replica creates, and a function that gives the folder's modules the writable object.
 */
describe('the state of a subject', () => {
  const states = sources.filter(({ path }) => /^src\/region\/[^/]+\/state\.ts$/.test(path));

  test('is reached for writing from its own folder only', () => {
    const violations = sources.flatMap((file) =>
      file.imports
        .filter(({ target }) => states.some(({ path }) => path === target && !isIn(file.path, dirname(path))))
        .flatMap(({ target, names }) =>
          names
            .filter((name) => !(file.path === 'src/region/replica.ts' ? /^[A-Z]/ : /View$/).test(name))
            .map((name) => `${file.path} takes ${name} from ${target}`),
        ),
    );
    expect(states.length).toBeGreaterThan(0);
    expect(violations).toEqual([]);
  });

  test('is shown to others as read-only', () => {
    const members = states.flatMap(({ path, code }) =>
      [...code.matchAll(/^export interface \w+View\b[^{]*\{\n([\s\S]*?)^\}/gm)].flatMap(([, body]) =>
        (body as string)
          .split('\n')
          .filter((line) => /^ {2}\w/.test(line))
          .map((line) => ({ path, line: line.trim() })),
      ),
    );
    const isWritable = (line: string): boolean => !line.startsWith('readonly ') || /: (Map<|Set<|\w+\[\])/.test(line);
    const writable = members.filter(({ line }) => isWritable(line));
    expect(members.length).toBeGreaterThan(0);
    expect(writable.map(({ path, line }) => `${path}: ${line}`)).toEqual([]);
  });
});

describe('third-party packages', () => {
  const uses = sources.flatMap((file) =>
    file.imports
      .filter(({ target, specifier }) => target === undefined && !specifier.startsWith('node:'))
      .map(({ specifier }) => ({ file, name: packageOf(specifier) })),
  );

  test('are declared as dependencies', () => {
    const undeclared = uses
      .filter(
        ({ name }) =>
          !(
            name in manifest.dependencies ||
            name in manifest.optionalDependencies ||
            name in manifest.peerDependencies
          ),
      )
      // What the page needs is built into it.
      .filter(({ file, name }) => !(isIn(file.path, 'src/dashboard/page') && name in manifest.devDependencies));
    expect(undeclared.map(({ file, name }) => `${file.path} imports ${name}`)).toEqual([]);
  });

  test('of servers are not loaded with the client, which every command waits for', () => {
    const loaded = new Set<string>();
    const load = (path: string): void => {
      if (!loaded.has(path)) {
        loaded.add(path);
        const file = sources.find((one) => one.path === path);
        file?.imports.forEach(({ target, isTypeOnly, isOnDemand }) => {
          if (target !== undefined && !isTypeOnly && !isOnDemand) {
            load(target);
          }
        });
      }
    };
    load('src/client/real.ts');
    const packages = new Set(uses.filter(({ file }) => loaded.has(file.path)).map(({ name }) => name));
    expect([...packages].toSorted()).toEqual(['@grpc/grpc-js', 'fastest-levenshtein', 'sorted-btree']);
  });

  test('are pinned to exact versions', () => {
    const all = Object.entries({
      ...manifest.dependencies,
      ...manifest.optionalDependencies,
      ...manifest.devDependencies,
    });
    expect(all.filter(([, version]) => !/^(npm:\w+@)?\d+\.\d+\.\d+$/.test(version))).toEqual([]);
  });

  test('are imported by one folder each', () => {
    const rooms = new Map<string, Set<string>>();
    const misplaced: string[] = [];
    for (const { file, name } of uses) {
      const folder = PACKAGE_FOLDERS[name];
      if (folder !== undefined && !isIn(file.path, folder)) {
        misplaced.push(`${file.path} imports ${name}, which belongs to ${folder}`);
      }
      rooms.set(name, (rooms.get(name) ?? new Set()).add(roomOf(file.path)));
    }
    expect(misplaced).toEqual([]);
    // It has no I/O and no data format, so there is nothing to hide behind one folder.
    rooms.delete('async-mutex');
    expect([...rooms].filter(([, in_]) => in_.size > 1).map(([name, in_]) => `${name}: ${[...in_].join()}`)).toEqual(
      [],
    );
  });

  /** The engine calls private methods of these packages, and `level` would accept any later minor version of them. */
  const BELOW_LEVEL = ['classic-level', 'abstract-level'];

  test('that level loads are the pinned ones', () => {
    let require = createRequire(createRequire(import.meta.url).resolve('level'));
    for (const name of BELOW_LEVEL) {
      require = createRequire(require.resolve(name));
      expect((require('./package.json') as { version: string }).version, name).toBe(manifest.dependencies[name]);
    }
  });

  test('are all used', () => {
    const generated = listFiles('src/gen').map(readText).join('\n');
    const unused = Object.keys(manifest.dependencies).filter(
      (name) => !uses.some((use) => use.name === name) && !generated.includes(`"${name}/`),
    );
    expect(unused.filter((name) => !BELOW_LEVEL.includes(name))).toEqual([]);
  });

  test('of Node are imported by their node: names', () => {
    const builtin = /^(assert|buffer|child_process|crypto|events|fs|http2?|net|os|path|stream|url|util|zlib)(\/|$)/;
    const bare = [...sources, ...others].flatMap((file) =>
      file.imports
        .filter(({ specifier }) => builtin.test(specifier))
        .map(({ specifier }) => `${file.path} imports ${specifier}`),
    );
    expect(bare).toEqual([]);
  });
});

test('benchmarks may use the fixtures of tests, so only the table of costs imports a benchmark, for its workload', () => {
  const importers = [...sources, ...others].filter(
    ({ path, imports }) => !isIn(path, 'bench') && imports.some(({ target = '' }) => isIn(target, 'bench')),
  );
  expect(importers.map(({ path }) => path)).toEqual(['test/sim/costs/operations.ts']);
});
