/** The queue of a lock at its store: who holds it, when claims expire, and how many reads and writes that takes. */
import { beforeEach, describe, expect, test } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { CLAIMS_MAX, encodeClaims } from '../../../src/codec/lock-record.ts';
import type { LockRequest, NewClaim } from '../../../src/gen/braid/data/v1/data.ts';
import { changesClaims, claimsAfter } from '../../../src/kv/lock/claims.ts';
import { LockStore } from '../../support/lock-store.ts';
import { numbered, observed } from '../../support/stubs.ts';
import { VirtualClock } from '../client/virtual-clock.ts';

let clock: VirtualClock;
let store: LockStore;
beforeEach(() => {
  clock = new VirtualClock();
  store = new LockStore(clock);
});

const claim = (id: string, more: Partial<NewClaim> = {}): NewClaim => ({ id, ttlMs: 60_000, waits: true, ...more });
const joining = (id: string, more?: Partial<NewClaim>) => ({ owner: id.charAt(0), added: [claim(id, more)] });
const ask = (request: Partial<LockRequest>) => clock.drive(store.serve(request));
const base64 = (bytes: number) => Buffer.alloc(bytes).toString('base64');

describe('the claims', () => {
  const NONE = { added: [], renewed: [], removed: [] };
  const a = { id: 'a', ttlMs: 1_000, expiresAt: 2_000 };
  const b = { id: 'b', ttlMs: 9_000, expiresAt: 9_500 };

  test('are renewed each by its own TTL, only if named, and never shortened', () => {
    const expiries = (renewed: string[], nowMs: number) =>
      claimsAfter([a, b], [{ ...NONE, renewed }], nowMs).map(({ expiresAt }) => expiresAt);
    expect(expiries(['a', 'b'], 1_500)).toEqual([2_500, 10_500]);
    expect(expiries(['b', 'gone'], 1_500)).toEqual([2_000, 10_500]);
    expect(expiries(['a', 'b'], 0)).toEqual([2_000, 9_500]);
    expect([expiries([], 1_999), expiries([], 2_000)]).toEqual([[2_000, 9_500], [9_500]]);
  });

  test('are unchanged by a repeated addition, and by one that does not wait', () => {
    const [one, two] = [[a], [a, b]];
    expect(claimsAfter(two, [{ ...NONE, added: [claim('b')] }], 0)).toBe(two);
    expect(claimsAfter(one, [{ ...NONE, added: [claim('c', { waits: false })] }], 0)).toBe(one);
    expect(claimsAfter(one, [{ ...NONE, added: [claim('c', { waits: false })] }], 2_000)).toEqual([
      { id: 'c', ttlMs: 60_000, expiresAt: 62_000 },
    ]);
    expect(claimsAfter(two, [{ ...NONE, removed: ['b'] }], 0)).toEqual(one);
  });

  test('are limited in number', () => {
    expect(claimsAfter([a], [{ ...NONE, added: numbered(CLAIMS_MAX, (i) => claim(`c${i}`)) }], 0)).toHaveLength(
      CLAIMS_MAX,
    );
  });

  test('are changed by each of the three lists', () => {
    const changes = [{}, { added: [claim('a')] }, { renewed: ['a'] }, { removed: ['a'] }];
    expect(changes.map((change) => changesClaims({ ...NONE, ...change }))).toEqual([false, true, true, true]);
  });
});

test.each<[string, Partial<LockRequest>]>([
  ['got 999', joining('a', { ttlMs: 999 })],
  ['got 86400001', { added: [claim('a1'), claim('a2', { ttlMs: 86_400_001 })] }],
  ['at most 2048 bytes', joining('a', { value: base64(2_049) })],
  ['base64', joining('a', { value: '"' })],
  ['begin with its owner', { added: [claim('b')] }],
  ['1 to 128', joining('a'.repeat(129))],
  ['quotes', joining('a"')],
  ['the owner', { owner: '' }],
  ['key size', { key: new Uint8Array(17) }],
])('an invalid request is refused before any write: %s', async (text, request) => {
  expect(await ask(request)).toMatchObject({ error: expect.stringContaining(text), holds: false, isOtherData: false });
  expect(store.log).toEqual([]);
});

test('the limits themselves are accepted', async () => {
  const added = [claim('a', { ttlMs: 1_000 }), claim('a'.repeat(128), { ttlMs: 86_400_000, value: base64(2_048) })];
  expect((await ask({ added })).ids).toHaveLength(2);
});

test('a request without the cluster time gets a region error', async () => {
  store.offsetMs = undefined;
  expect((await ask(joining('a'))).regionError?.serverIsBusy).toBeDefined();
  expect(store.log).toEqual([]);
});

test('simultaneous contenders share a write, and the key lives as long as its longest claim', async () => {
  const requests = [joining('a', { ttlMs: 2_000 }), joining('b', { ttlMs: 9_000 }), joining('c', { ttlMs: 1_000 })];
  expect(await clock.drive(Promise.all(requests.map((request) => store.serve(request))))).toMatchObject([
    { ids: ['a'], holds: true, revision: '1', isOtherData: false },
    { ids: ['b'], holds: false, revision: '2' },
    { ids: ['c'], holds: false, revision: '2' },
  ]);
  expect([store.log, store.entries.get('l')?.expireAtMs]).toEqual([['write', 'write'], 10_001]);
});

test('a release answers only the next waiter, and the last one deletes the key', async () => {
  for (const id of 'abc') {
    await ask(joining(id));
  }
  const [b, c] = ['b', 'c'].map((owner) => observed(store.serve({ owner, waitMs: 5_000, revision: '3' })));
  await ask({ removed: ['a'] });
  expect([b, c]).toMatchObject([{ value: { holds: true, revision: '4' } }, { isDone: false }]);
  await ask({ removed: ['b', 'c'] });
  expect(c?.value).toMatchObject({ holds: false, ids: [] });
  expect([store.log, store.entries.size, clock.pendingTimers]).toEqual([numbered(5, () => 'write'), 0, 0]);
});

test.each([
  ['the holder expires', 1_000, 5_000, 1_006, true],
  ['its wait is over', 60_000, 252, 253, false],
  ['the longest wait is over', 60_000, 50_000, 30_122, false],
])('a waiter is answered at the first check after %s', async (_, ttlMs, waitMs, afterMs, holds) => {
  await ask(joining('a', { ttlMs }));
  expect(await ask({ ...joining('b'), waitMs })).toMatchObject({ holds, ids: ['b'] });
  expect(clock.monoMs() - 1_000).toBe(afterMs);
});

test.each([{}, { renewed: ['a'] }, { waitMs: 1, revision: '2' }])(
  'what the store remembers grants nothing after another leader has changed the lock: %j',
  async (request) => {
    await ask(joining('a'));
    store.set('l', encodeClaims([{ id: 'b', ttlMs: 9_000, expiresAt: 9_000 }]));
    expect(await ask(request)).toMatchObject({ holds: false, ids: [], revision: '2' });
  },
);

test('other data is never overwritten', async () => {
  store.set('l', utf8('data'));
  expect(await ask(joining('a'))).toMatchObject({ isOtherData: true, holds: false });
  expect(store.entries.get('l')?.revision).toBe('1');
});

describe('a refusal by the region', () => {
  test.each([{}, { renewed: ['a'] }])('reaches the caller of %j, and ends all waits', async (request) => {
    await ask(joining('a'));
    const waiter = observed(store.serve({ owner: 'b', waitMs: 5_000 }));
    store.failure = { type: 'message', message: 'not the leader' };
    expect(await ask(request)).toMatchObject({ regionError: { message: 'not the leader' }, holds: false });
    expect(waiter.value).toMatchObject({ error: '', holds: false, revision: '0' });
  });
});

test('only the newest 1,024 small records are remembered', async () => {
  const stepsOfRelease = async (name: string) => {
    store.log.length = 0;
    await ask({ key: utf8(name), removed: ['a'] });
    return store.log.join(' ');
  };
  await clock.drive(Promise.all(numbered(1_025, (i) => store.serve({ ...joining('a'), key: utf8(`${i}`) }))));
  expect([await stepsOfRelease('0'), await stepsOfRelease('1')]).toEqual(['get write', 'write']);
  for (const name of ['k', 'kk']) {
    await ask({ key: utf8(name), added: ['a', 'a2'].map((id) => claim(id, { value: 'A'.repeat(2_046) })) });
  }
  expect([await stepsOfRelease('k'), await stepsOfRelease('kk')]).toEqual(['write', 'get write']);
});
