/** Every field of a document that takes a key. */
import { describe, expect, test } from 'vitest';
import { createBackup, restoreBackup } from '../../../src/backup/index.ts';
import { fromHex, toHex, utf8 } from '../../../src/base/bytes.ts';
import type { DocumentInfo } from '../../../src/client/admin/documents.ts';
import { parseYaml } from '../../../src/documents/yaml-reader.ts';
import { arrayKey, prefix } from '../../../src/index.ts';
import { accessSpecShown, parseAccess } from '../../../src/pd/documents/access-document.ts';
import { reading } from '../../../src/pd/documents/fields.ts';
import { parseDocument } from '../../../src/pd/documents/parse.ts';
import { specShown } from '../../../src/pd/documents/render.ts';
import type { Resource } from '../../../src/pd/documents/resource.ts';
import { parseRuleDocument, ruleSpecShown } from '../../../src/pd/documents/rule-document.ts';
import type { Result } from '../../../src/pd/schedule/verdict.ts';
import { parseStreamDocument, streamSpecShown } from '../../../src/pd/stream/stream-document.ts';
import { MemoryObjectStore } from '../../support/memory-object-store.ts';
import { World } from '../cli/backup-world.ts';

function valueOf<T>(result: Result<T>): T {
  if (result.type !== 'ok') {
    throw new Error(`${result.refusal.message}; ${result.refusal.hint}`);
  }
  return result.value;
}

interface Parsed {
  /** The keys by the names of their fields. */
  readonly keys: Readonly<Record<string, Uint8Array | undefined>>;
  readonly shown: object;
}

/** @param stored the encoding that a stored Partition or Assignment has instead of that of the document */
function parsed(kind: string, spec: unknown, stored?: 'text'): Parsed {
  const document = { kind, metadata: { name: 'a' }, spec };
  switch (kind) {
    case 'Stream': {
      const stream = valueOf(parseStreamDocument(document)).spec;
      return { keys: { ...stream.range, prefix: stream.range.start }, shown: streamSpecShown(stream) };
    }
    case 'PlacementRule': {
      const { rule } = valueOf(parseRuleDocument(document));
      return { keys: { ...rule.range, prefix: rule.range.start }, shown: ruleSpecShown(rule) };
    }
    case 'User': {
      const { entry } = valueOf(reading(() => parseAccess(document, 1, 0, [])));
      const keys = { read: fromHex(entry.read[0] ?? ''), write: fromHex(entry.write[0] ?? '') };
      return { keys, shown: accessSpecShown(entry) };
    }
    default: {
      const own = valueOf(parseDocument(document)).spec;
      const keys = 'range' in own ? { ...own.range } : { splitKey: 'splitKey' in own ? own.splitKey : undefined };
      return { keys, shown: specShown({ kind, spec: { ...own, ...(stored && { encoding: stored }) } } as Resource) };
    }
  }
}

const RULE = { role: 'voter', count: 3 };
const FIELDS: readonly (readonly [kind: string, field: string, specOf: (key: unknown) => object])[] = [
  ['Stream', 'prefix', (key) => ({ prefix: key })],
  ['Stream', 'start', (start) => ({ range: { start, end: '~' } })],
  ['Stream', 'end', (end) => ({ range: { end } })],
  ['PlacementRule', 'prefix', (key) => ({ prefix: key, ...RULE })],
  ['PlacementRule', 'start', (start) => ({ range: { start }, ...RULE })],
  ['PlacementRule', 'end', (end) => ({ range: { end }, ...RULE })],
  ['Partition', 'start', (start) => ({ range: { start } })],
  ['Partition', 'end', (end) => ({ range: { end } })],
  ['Assignment', 'splitKey', (splitKey) => ({ type: 'InWorkerSplit', splitParams: { partition: 'p', splitKey } })],
  ['User', 'read', (key) => ({ read: [key], write: ['other/'] })],
  ['User', 'write', (key) => ({ read: [], write: [key] })],
];
const AMBIGUOUS = [String.raw`\["shop"]`, String.raw`a/\[shop]`, '[shop]', '["shop"]', String.raw`a\x00`, 'a\\\\'];

describe.each(FIELDS)('%s %s', (kind, field, specOf) => {
  test('takes a list, and its export means the same', () => {
    const list = ['shop', -200, '7', 1.5, true];
    const { keys, shown } = parsed(kind, specOf(list));
    expect(keys[field]).toEqual(arrayKey().encode(list));
    expect(parsed(kind, shown).keys).toEqual(keys);
    expect(field !== 'prefix' || toHex(keys['end']!) === toHex(prefix(list).end)).toBe(true);
  });

  test('refuses ambiguous text and invalid lists', () => {
    for (const text of AMBIGUOUS) {
      const hex = toHex(utf8(text));
      const step =
        field === 'prefix' ? `range: \\{ start: "${hex}", end: "${toHex(prefix(text).end)}", encoding: hex \\}` : hex;
      expect(() => parsed(kind, specOf(text))).toThrow(new RegExp(`is ambiguous.*as a list.*${step}$`));
    }
    for (const list of [[], [null], [['a']], [{}], [2 ** 53], ['\ud800']]) {
      expect(() => parsed(kind, specOf(list))).toThrow('is not a valid array key');
    }
    expect(parsed(kind, specOf('a\\b[1]')).keys[field]).toEqual(utf8('a\\b[1]'));
  });

  test.each(AMBIGUOUS)('keeps the meaning of %s in an old backup and in an export', async (text) => {
    const [source, target, store] = [new World(), new World(), new MemoryObjectStore()];
    source.documents = [{ kind, metadata: { name: 'a', resourceVersion: 1 }, spec: specOf(text) } as DocumentInfo];
    await createBackup(source.admin(), store);
    await restoreBackup(target.admin(), store);
    const { keys, shown } = parsed(kind, (target.applied[0] as DocumentInfo).spec, 'text');
    expect(keys[field]).toEqual(utf8(text));
    expect(keys).toEqual(field === 'prefix' ? { ...prefix(text), prefix: utf8(text) } : keys);
    expect(parsed(kind, shown).keys).toEqual(keys);
  });
});

test('a number in a list is refused if its spelling suggests another type than an integer', () => {
  expect(parseYaml('a: [x, 2, -3, 2.5, "007"]')).toEqual([{ a: ['x', 2, -3, 2.5, '007'] }]);
  for (const number of ['2.0', '007', '0x00ff', '1e3']) {
    expect(() => parseYaml(`a: [x, ${number}]`)).toThrow(`${number} in a list would be read as the integer`);
  }
});
