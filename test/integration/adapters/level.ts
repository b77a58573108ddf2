/** The suite of abstract-level, and what it leaves out: several regions, other clients and failures. */
import type { EventEmitter } from 'node:events';
import { createRequire } from 'node:module';
import { expect, test } from 'vitest';
import { BraidLevel } from '../../../src/adapters/level/index.ts';
import { all } from '../../../src/index.ts';
import { waitFor } from '../cluster.ts';
import { failing, type Setting } from './setting.ts';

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
  // The manual states these counts. They also reveal a capability flag that switches tests off.
  test('passes abstract-level/test', { timeout: 600_000 }, async () => {
    let count = 0;
    const result = await runSuite((options) => new BraidLevel(setting.db, { ...options, prefix: `${count++}/` }));
    expect(result).toEqual({ tests: 1476, assertions: 4700, failures: [] });
  });

  test('another client sees a batch across two regions entirely or not at all', async () => {
    const db = await setting.cluster.client({ timeoutMs: 60_000 });
    await waitFor('the split', async () => {
      const regions = await db.regions(all());
      if (regions.length === 1) {
        await db.admin().splitRegion(regions[0]?.id as number, [Buffer.from('level/m')]);
      }
      return regions.length > 1;
    });
    await using writer = new BraidLevel(db);
    await using reader = new BraidLevel(setting.cluster.client({ timeoutMs: 60_000 }));
    for (let round = 0; round < 20; round++) {
      const [, [a, z]] = await Promise.all([writer.batch(puts(['a', 'z'], `${round}`)), reader.values().all()]);
      expect(a).toBe(z);
    }
    expect(await reader.values({ reverse: true }).all()).toEqual(['19', '19']);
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
