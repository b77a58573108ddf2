/** The suite of abstract-level, and what it leaves out: several regions, other clients and failures. */
import type { EventEmitter } from 'node:events';
import { createRequire } from 'node:module';
import { expect, test } from 'vitest';
import { BraidLevel } from '../../../src/adapters/level/index.ts';
import { all } from '../../../src/index.ts';
import { failing, MANY_KEYS, type Setting, smallClient, splitAt } from './setting.ts';

interface TapeHarness {
  createStream(options: { objectMode: true }): EventEmitter;
}

interface TapeRow {
  readonly type: string;
  readonly name: string;
  readonly ok?: boolean;
}

const require = createRequire(import.meta.url);
const tape = require('tape') as { createHarness(): TapeHarness };
const suite = require('abstract-level/test') as (options: object) => void;

function runSuite(factory: (options?: object) => BraidLevel): Promise<object> {
  const harness = tape.createHarness();
  const result = { tests: 0, assertions: 0, failures: [] as object[] };
  let title = '';
  const rows = harness.createStream({ objectMode: true }).on('data', (row: TapeRow) => {
    if (row.type === 'test') {
      title = row.name;
      result.tests++;
    } else if (row.type === 'assert') {
      result.assertions++;
      if (row.ok !== true) {
        result.failures.push({ title, ...row });
      }
    }
  });
  suite({ test: harness, factory });
  return new Promise((resolve) => rows.on('end', () => resolve(result)));
}

const puts = (keys: readonly string[], value: string) => keys.map((key) => ({ type: 'put' as const, key, value }));

export function levelTests(setting: Setting): void {
  // The counts reveal a capability flag that switches tests off.
  test('passes abstract-level/test', { timeout: 600_000 }, async () => {
    let count = 0;
    const result = await runSuite((options) => new BraidLevel(setting.db, { ...options, prefix: `${count++}/` }));
    expect(result).toEqual({ tests: 1476, assertions: 4700, failures: [] });
  });

  test('errorIfExists refuses a prefix that has entries', async () => {
    await using first = new BraidLevel(setting.db, { errorIfExists: true });
    await first.put('a', '1');
    await expect(new BraidLevel(setting.other, { errorIfExists: true }).open()).rejects.toMatchObject({
      code: 'LEVEL_DATABASE_NOT_OPEN',
      cause: { message: expect.stringContaining('already exists') },
    });
  });

  test('createIfMissing: false refuses a prefix without entries', async () => {
    const options = { createIfMissing: false };
    await expect(new BraidLevel(setting.db, options).open()).rejects.toMatchObject({
      cause: { message: expect.stringContaining('does not exist') },
    });
    await using first = new BraidLevel(setting.db);
    await first.put('a', '1');
    await using second = new BraidLevel(setting.other, options);
    expect(await second.get('a')).toBe('1');
  });

  test('another client sees a batch across two regions entirely or not at all', async () => {
    await splitAt(setting, ['level/m']);
    await using writer = new BraidLevel(setting.db);
    await using reader = new BraidLevel(setting.other);
    const keys = ['a', 'z'];
    const deletes = keys.map((key) => ({ type: 'del' as const, key }));
    const written = Array.from({ length: 60 }, (_, i) => writer.batch(i % 2 === 0 ? deletes : puts(keys, `${i}`)));
    const reads = [() => reader.values().all(), () => reader.getMany(keys), () => reader.hasMany(keys)];
    await Promise.all(
      reads.map(async (read) => {
        for (const batch of written) {
          for (const [a, z] of [await read(), await read()]) {
            expect(a).toBe(z);
          }
          await batch;
        }
      }),
    );
    expect(await reader.values({ reverse: true }).all()).toEqual(['59', '59']);
  });

  test('multi-key calls take more keys than the connection takes calls', async () => {
    await using db = await smallClient(setting);
    await using level = new BraidLevel(db);
    const keys = [...MANY_KEYS, 'absent'];
    const [, found, values] = await Promise.all([
      level.batch(puts(MANY_KEYS, 'v')),
      level.hasMany(keys),
      level.getMany(keys),
      level.clear(),
    ]);
    expect(found).toEqual([...MANY_KEYS.map(() => true), false]);
    expect(values).toEqual([...MANY_KEYS.map(() => 'v'), undefined]);
  });

  test.each([true, false])('reads and clears many pages (implicitSnapshots: %s)', async (implicitSnapshots) => {
    await using level = new BraidLevel(setting.db, { implicitSnapshots });
    const keys = Array.from({ length: 1500 }, (_, i) => `${1000 + i}`);
    await setting.db.put('level0', 'outside');
    await level.batch(puts(keys, ''));
    const iterator = level.keys({ gt: '1000' });
    await level.put('later', '');
    expect(await iterator.all()).toEqual([...keys.slice(1), ...(implicitSnapshots ? [] : ['later'])]);
    await level.clear({ limit: 1499 });
    expect(await level.keys().all()).toEqual(['2499', 'later']);
    await level.clear();
    expect(await setting.db.scan(all()).toArray()).toEqual([{ key: 'level0', value: 'outside' }]);
  });

  test('close waits for a write, whose buffer the caller may reuse immediately', async () => {
    const level = new BraidLevel<string, Buffer>(setting.db, { valueEncoding: 'buffer' });
    await level.open();
    const value = Buffer.from('kept');
    void level.put('a', value);
    value.fill(0);
    await level.close();
    expect(await setting.other.get('level/a')).toBe('kept');
  });

  test('failures reject, and a failed iterator never looks complete', async () => {
    await using level = new BraidLevel(failing(setting.db));
    const iterator = level.iterator();
    for (const call of [() => level.batch(puts(['a', 'b'], '')), () => iterator.next(), () => iterator.next()]) {
      await expect(call()).rejects.toMatchObject({ code: 'Aborted' });
    }
    const cause = new Error('no cluster');
    await expect(new BraidLevel(Promise.reject(cause)).open()).rejects.toMatchObject({ cause });
  });
}
