/** What runs in the simulator may not look at the world except through env. The linter checks the same with types. */
import { describe, expect, test } from 'vitest';
import { findAll, isIn, readSources } from './source-tree.ts';

/** Folders that touch the real world on behalf of everybody else. */
const WORLD = [
  'src/env/real',
  'src/engine/level',
  'src/engine/level-binding.ts',
  'src/engine/lmdb',
  'src/engine/choose.ts',
  'src/rpc/grpc',
  'src/taskgroup/kafka',
  'src/taskgroup/sinks',
  'src/client/telemetry',
  'src/objectstore',
  'src/backup/tar',
  'src/backup/format/sha256.ts',
  'src/backup/archive/segment.ts',
  'src/documents/yaml-library.ts',
  'src/offline',
  'src/server',
  'src/cli',
  'src/dashboard',
  'src/testing',
  'src/tour',
  'src/adapters',
] as const;

/** Code that must be a synchronous function of its input. */
const SYNCHRONOUS = [
  'src/base',
  'src/meta',
  'src/raft',
  'src/codec',
  'src/region',
  'src/pd/schedule',
  'src/pd/documents',
] as const;

/** Slow work of regions: bounded jobs beside the state machines, whose completions come back as messages. */
const JOBS = [
  'src/region/jobs',
  'src/region/changes/outdated.ts',
  'src/region/changes/room.ts',
  'src/region/changes/read.ts',
  'src/region/consistency/hash.ts',
  'src/region/ending/clean-range.ts',
  'src/region/ending/region-owners.ts',
  'src/region/redirect/records.ts',
  'src/region/snapshot/install.ts',
  'src/region/snapshot/receive.ts',
  'src/region/snapshot/send.ts',
  'src/region/snapshot/staging-area.ts',
  'src/region/split/check.ts',
  'src/region/split/size-scan.ts',
  'src/region/txn/collect.ts',
  'src/region/txn/lock-waits.ts',
  'src/region/txn/services.ts',
  'src/region/write/charge.ts',
] as const;

/** These parts of PD wait for its log, so that the logic beside them can be synchronous. */
const PD_MANAGERS = [
  'src/pd/documents/document-manager.ts',
  'src/pd/documents/kept-range-manager.ts',
  'src/pd/documents/pause-manager.ts',
  'src/pd/schedule/controls.ts',
  'src/pd/schedule/operator-waits.ts',
  'src/pd/schedule/scheduler-manager.ts',
  'src/pd/schedule/split-requests.ts',
] as const;

const deterministic = readSources('src').filter(({ path }) => !isIn(path, ...WORLD));

const places = (pattern: RegExp, files = deterministic): string[] => findAll(files, pattern).map(({ place }) => place);

describe('deterministic code', () => {
  test('takes time from the clock of env', () => {
    expect(places(/\bnew Date\(\)|\bDate\.now\b|\bperformance\.\w+|\bprocess\.hrtime\b/)).toEqual([]);
    // That file only converts times that it is given, in UTC.
    const others = deterministic.filter(({ path }) => path !== 'src/base/iso-time.ts');
    expect(places(/\bnew Date\b|\bDate\.(parse|UTC)\b/, others)).toEqual([]);
    expect(places(/(?<![.\w])(setTimeout|setInterval|setImmediate|queueMicrotask)\b/)).toEqual([]);
    expect(places(/\bAbortSignal\.timeout\b/)).toEqual([]);
  });

  test('takes chance from the generator of env', () => {
    expect(places(/\bMath\.random\b|\brandom(Bytes|UUID|Int|FillSync)\b|\bgetRandomValues\b/)).toEqual([]);
    // Results of these differ between platforms in the last bit.
    expect(places(/\bMath\.(exp|expm1|log|log10|log1p|log2|pow|sin|cos|tan|sinh|cosh|tanh|cbrt)\b/)).toEqual([]);
  });

  test('depends on neither the process, nor a locale, nor the garbage collector', () => {
    expect(places(/(?<![.\w])process\.\w+/)).toEqual([]);
    expect(places(/\bIntl\b|\blocaleCompare\b|\btoLocale\w+/)).toEqual([]);
    expect(places(/\bWeakRef\b|\bFinalizationRegistry\b/)).toEqual([]);
  });

  test('imports only harmless parts of Node', () => {
    const harmless = new Set(['node:zlib', 'node:buffer', 'node:util', 'node:assert']);
    const imports = deterministic.flatMap((file) =>
      file.imports
        .filter(({ specifier }) => specifier.startsWith('node:') && !harmless.has(specifier))
        .map(({ specifier }) => `${file.path} imports ${specifier}`),
    );
    expect(imports).toEqual([]);
  });

  test('keeps no mutable state at module level', () => {
    expect(places(/^(export )?(let|var) /m)).toEqual([]);
    expect(
      places(/^(export )?const \w+[^=\n]*= (new (Map|Set|WeakMap|WeakSet|Array)(<[^\n]*>)?\(\)|\[\]|\{\});/m),
    ).toEqual([]);
  });

  test('is synchronous where it decides', () => {
    const files = deterministic.filter(
      ({ path }) => isIn(path, ...SYNCHRONOUS) && !isIn(path, ...JOBS, ...PD_MANAGERS),
    );
    expect(places(/\basync\s+(function\b|\(|[#\w]+\s*(\(|<|=>))|\bawait\s|\bPromise\./, files)).toEqual([]);
  });
});
