/** Watches of a real cluster: every change once, in order, while regions split, merge, change their leader and stores stop. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { all, type Braid, from, GapError, json, prefix, utf8 as utf8Codec } from '../../src/index.ts';
import { startCluster, type TestCluster } from '../../src/testing/index.ts';
import { brief, carryOut, take, text } from './watching.ts';

describe('watches', () => {
  let cluster: TestCluster;
  let db: Braid;

  beforeAll(async () => {
    cluster = await startCluster({ stores: 3 });
    db = await cluster.connect();
  });

  const revisionOf = async (key: string, value: string): Promise<bigint> =>
    (await db.put(key, value, { details: true })).revision as bigint;

  afterAll(async () => {
    await cluster.close();
  });

  test('puts, deletes and deleted ranges, in order, and nothing outside the range', async () => {
    const view = db.sub('plain/');
    const watch = view.watch(prefix('a'), { previous: true });
    await watch.ready;
    await view.put('a1', 'x');
    await view.put('b1', 'outside');
    await view.put('a1', 'y', { ttlMs: 600_000 });
    await view.delete('a1');
    await view.delete('a2');
    await view.put('a3', 'z');
    await view.deleteRange(prefix('a'));
    const seen = await take(watch, 5);
    expect(seen.map(brief)).toEqual(['a1=x', 'a1=y', '-a1', 'a3=z', '-a..b']);
    const [first, second, third] = seen;
    expect(first?.type === 'put' && first.previous).toBeUndefined();
    expect(second?.type === 'put' && text(second.previous)).toBe('x');
    expect(second?.type === 'put' && (second.expiresAt ?? 0) > Date.now()).toBe(true);
    expect(third?.type === 'delete' && text(third.previous)).toBe('y');
  });

  test('goes on behind the last change that was handled', async () => {
    const view = db.sub('resume/');
    const watch = view.watch(all());
    await watch.ready;
    for (let i = 0; i < 10; i++) {
      await view.put(`k${i}`, String(i));
    }
    const [, , third] = await take(watch, 5);
    const next = await take(view.watch(all(), { from: third?.position }), 7);
    expect(next.map(brief)).toEqual(['k3=3', 'k4=4', 'k5=5', 'k6=6', 'k7=7', 'k8=8', 'k9=9']);
  });

  test('may take the changes from a follower', async () => {
    const watch = db.watch(prefix('followed/'), { read: 'follower' });
    await watch.ready;
    await db.put('followed/a', '1');
    await db.put('followed/a', '2');
    expect((await take(watch, 2)).map(brief)).toEqual(['followed/a=1', 'followed/a=2']);
  });

  test('begins with what is there, and goes on with what changes', async () => {
    const view = db.sub('initial/');
    await view.put('a', '1');
    await view.put('b', '2');
    const watch = view.watch(all(), { initial: true });
    await watch.ready;
    await view.put('a', '3');
    const seen: string[] = [];
    for await (const change of watch) {
      seen.push(`${brief(change)}${change.type === 'put' && change.isInitial ? ' initial' : ''}`);
      if (seen.length === 2) {
        await view.put('a', '4');
      } else if (seen.length === 3) {
        break;
      }
    }
    expect(seen).toEqual(['a=3 initial', 'b=2 initial', 'a=4']);
  });

  test('loses, doubles and reorders nothing while the layout changes', async () => {
    const view = db.sub('busy/');
    const watch = view.watch(all());
    await watch.ready;
    const keys = Array.from({ length: 20 }, (_, i) => `k${String(i).padStart(2, '0')}`);
    const written = new Map<string, string[]>(keys.map((key) => [key, []]));
    let isDone = false;
    const writers = keys.map(async (key) => {
      for (let i = 0; !isDone; i++) {
        await view.put(key, String(i), { timeoutMs: 30_000 });
        written.get(key)?.push(String(i));
      }
      await view.put(key, 'end');
      written.get(key)?.push('end');
    });
    const admin = db.admin();
    for (let round = 0; round < 2; round++) {
      const region = (await db.locate(utf8('busy/k10'))).id;
      await carryOut(db, () => admin.splitRegion(region, [utf8('busy/k10')]));
      const right = await db.regions(prefix('busy/k10'));
      const [home] = right;
      const other = home?.peers.find(({ storeId }) => storeId !== home.leader?.storeId);
      await carryOut(db, () => admin.transferLeader(home?.id as never, other?.storeId as never));
      const left = await db.regions(prefix('busy/k09'));
      await carryOut(db, () => admin.mergeRegions({ source: left[0]?.id as number, target: home?.id as number }));
    }
    isDone = true;
    await Promise.all(writers);
    const seen = new Map<string, string[]>(keys.map((key) => [key, []]));
    let ends = 0;
    for await (const change of watch) {
      const value = change.type === 'put' ? (text(change.value) as string) : '-';
      seen.get(text(change.key) as string)?.push(value);
      ends += value === 'end' ? 1 : 0;
      if (ends === keys.length) {
        break;
      }
    }
    expect(Object.fromEntries(seen)).toEqual(Object.fromEntries(written));
  }, 60_000);

  test('the example goes on where it was stopped', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'braid-follow-'));
    const position = join(directory, 'position.txt');
    /** Runs the program until it has printed `last`; `onLine` may write more. */
    const follow = async (last: string, onLine: (line: string) => Promise<unknown>): Promise<string[]> => {
      const args = ['examples/follow.js', cluster.pd[0] as string, 'follow/', position];
      const program = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'] });
      const ended = once(program, 'exit');
      const seen: string[] = [];
      for await (const line of createInterface({ input: program.stdout })) {
        seen.push(line.trim());
        await onLine(line);
        if (line.trim() === last) {
          break;
        }
      }
      program.kill('SIGKILL');
      await ended;
      return seen;
    };
    await db.put('follow/a', '1');
    const first = await follow('put follow/c 3', async (line) => {
      // What is there comes first, then what changes.
      const next = { 'put follow/a 1': ['follow/b', '2'], 'put follow/b 2': ['follow/c', '3'] }[line];
      return next === undefined ? undefined : db.put(next[0] as string, next[1] as string);
    });
    expect(first).toEqual(['put follow/a 1', 'put follow/b 2', 'put follow/c 3']);
    await db.put('follow/d', '4');
    // The position of the last line may not have been written when the program was killed.
    const second = await follow('put follow/d 4', async () => undefined);
    expect([['put follow/d 4'], ['put follow/c 3', 'put follow/d 4']]).toContainEqual(second);
    rmSync(directory, { recursive: true });
  });

  test('tells when the scan is complete and how far it has come, but only through events()', async () => {
    const view = db.sub('events/');
    await view.put('a', '1');
    const watch = view.watch(all(), { initial: true });
    const seen: string[] = [];
    let position = '';
    const loop = (async () => {
      for await (const event of watch.events()) {
        seen.push(event.type);
        position = event.position ?? position;
      }
    })();
    await watch.synced;
    expect(seen.slice(0, 2)).toEqual(['put', 'synced']);
    // No change arrives for a write outside the range.
    const revision = await revisionOf('events0', 'outside');
    await watch.reached(revision);
    await vi.waitFor(() => expect(seen.at(-1)).toBe('progress'));
    expect(watch.revision).toBeGreaterThanOrEqual(revision);
    watch.close();
    await loop;
    await view.put('b', '2');
    expect((await take(view.watch(all(), { from: position }), 1)).map(brief)).toEqual(['b=2']);
    await expect(watch.reached(revision)).rejects.toThrow('the watch was closed');
  });

  test('follows one key from a revision, and waits for a write in a range of several regions', async () => {
    const view = db.sub('one/');
    await carryOut(db, async () => db.admin().splitRegion((await view.locate('m')).id, [utf8('one/m')]));
    const wide = view.watch(all(), { read: 'follower' });
    await wide.ready;
    const seen = take(wide, 4);
    const first = await revisionOf('one/a', '1');
    await view.put('aa', 'longer key');
    const second = await revisionOf('one/a', '2');
    expect((await take(view.watchKey('a', { from: first }), 1)).map(brief)).toEqual(['a=2']);
    await wide.reached(second, { key: 'a' });
    await wide.reached(second);
    await expect(wide.reached(2n ** 62n, { timeoutMs: 20 })).rejects.toMatchObject({ code: 'DeadlineExceeded' });
    await view.put('z', '3');
    expect((await seen).map(brief)).toEqual(['a=1', 'aa=longer key', 'a=2', 'z=3']);
  });

  test('skips entries that the codecs cannot read, and decodes the bounds of a deleted range', async () => {
    const view = db.sub('bad/');
    const typed = view.withCodec({ key: utf8Codec, value: json() });
    await view.put('a', '{');
    const [bad, states]: [unknown[], string[]] = [[], []];
    const watch = typed.watch(all(), {
      initial: true,
      onBadEntry: ({ key, error }) => bad.push([text(key), error.code]),
      onState: (state) => states.push(state),
    });
    const changes = watch[Symbol.asyncIterator]();
    const first = changes.next();
    await watch.synced;
    await view.put('b', '}');
    await view.deleteRange(from('c'));
    expect((await first).value).toMatchObject({ type: 'deleteRange', key: 'c', end: '', range: from('c') });
    await view.deleteRange({ start: utf8('a'), end: Uint8Array.of(0x61, 0xff) });
    expect((await changes.next()).value).toMatchObject({ key: 'a', end: undefined });
    await changes.return();
    expect(bad).toEqual([
      ['a', 'Codec'],
      ['b', 'Codec'],
    ]);
    expect(states).toEqual(['connected', 'closed']);
  });

  test('a reader that lags receives its own changes from among many pages of others', async () => {
    const watch = db.watch(prefix('lag/a'));
    await watch.ready;
    const { position } = watch;
    watch.close();
    await db.put('lag/a1', 'first');
    for (let i = 0; i < 4; i++) {
      await db.put(`lag/b${i}`, new Uint8Array(600_000));
    }
    await db.put('lag/a2', 'last');
    const seen = await take(db.watch(prefix('lag/a'), { from: position }), 2);
    expect(seen.map(brief)).toEqual(['lag/a1=first', 'lag/a2=last']);
  });

  test('says so when history is gone', async () => {
    const before = new Date(Date.now() - 3_600_000);
    await expect(take(db.watch(prefix('plain/'), { from: before }), 1)).rejects.toBeInstanceOf(GapError);
    expect((await take(db.watch(prefix('plain/a'), { from: 'earliest' }), 1)).map(brief)).toEqual(['plain/a1=x']);
  });
});
