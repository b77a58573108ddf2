/** The checks of rights with several ranges, callers and certificates, and a store's copy of the users. */
import { EventEmitter } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { toHex, utf8 } from '../../../src/base/bytes.ts';
import { formatRange, type KeyRange } from '../../../src/base/key-range.ts';
import { sleep } from '../../../src/env/clock.ts';
import type { Caller, Identity, KeyRights } from '../../../src/env/net.ts';
import { type AccessEntry, AccessTable, newerFieldsOf } from '../../../src/meta/access.ts';
import { DENIED, denialOfMethod, type Role } from '../../../src/rpc/roles.ts';
import { AccessGate } from '../../../src/server/access/access-gate.ts';
import { DeletedRanges } from '../../../src/server/access/deleted-ranges.ts';
import { denialLimit } from '../../../src/server/access/denial-limit.ts';
import { keyDenialOf, rightsOf, type Target } from '../../../src/server/access/rights.ts';
import { SeenCertificates } from '../../../src/server/access/seen-certificates.ts';
import { readSavedAccess, StoreAccess } from '../../../src/server/access/store-access.ts';
import { CALLS } from '../../../src/server/service/calls.ts';
import { drainMicrotasks, ManualClock } from '../../support/manual-clock.ts';
import { plain } from '../../support/store-harness.ts';
import { numbered, span, stub } from '../../support/stubs.ts';

const prefixes = (...texts: string[]): string[] => texts.map((text) => toHex(utf8(text)));
const entryOf = (more: Partial<AccessEntry> = {}): AccessEntry => ({
  kind: 'User',
  name: 'ann',
  version: 1,
  fingerprints: ['f'],
  read: prefixes('a', 'c'),
  write: prefixes('m', 'x'),
  groups: [],
  isDeleted: false,
  certificates: [],
  ...more,
});
const identityOf = (more: Partial<Identity> = {}): Identity => ({
  role: 'user',
  name: 'ann',
  fingerprint: 'f',
  keyFingerprint: 'k',
  expiryMs: 9,
  isRoleMissing: false,
  ...more,
});

function connect(gate: AccessGate, more: Partial<Identity> = {}) {
  const events = new EventEmitter();
  const destroy = vi.fn(() => void events.emit('close'));
  const verdict = gate.admit(identityOf(more), { destroy, once: (name, listener) => void events.once(name, listener) });
  return { verdict, caller: verdict as Caller, destroy };
}

test.each<[keyof KeyRights, Target[], string | undefined, KeyRange?]>([
  ['read', ['a', 'c1', 'x'].map(utf8), undefined],
  ['read', ['a', 'b'].map(utf8), 'read the key b'],
  ['write', ['m', 'c'].map(utf8), 'write the key c'],
  ['write', [{ read: utf8('c') }, span('x', 'y')], undefined],
  ['write', [{ read: utf8('d') }], 'read the key d'],
  ['read', [span('a', 'd')], `read all keys in ${formatRange(span('a', 'd'))}`],
  ['read', [span('c2', 'c1')], undefined],
  ['read', [span('c', 'b')], `read all keys in ${formatRange(span('c', 'b'))}`],
  ['write', ['region'], undefined],
  ['write', ['region'], undefined, span('n', 'x1')],
  ['write', ['region'], `write any key in ${formatRange(span('n', 'x'))}`, span('n', 'x')],
  ['read', [utf8('b'.repeat(101))], `read the key ${'b'.repeat(100)}`],
])('a %s needs the right to each of its targets (%#)', (right, targets, missing, region) => {
  expect(keyDenialOf(stub({ name: 'ann', rights: rightsOf(entryOf()) }), right, targets, region)).toBe(
    missing && `${DENIED}the user ann has no right to ${missing}`,
  );
  expect(keyDenialOf(stub({ role: 'admin' }), right, targets, region)).toBeUndefined();
});

test('a transaction needs the right to read a key, even if it only asks whether the key exists', () => {
  const keys = CALLS.BraidTxnRead.keys as (request: object) => Target[];
  const targets = keys({ keys: [utf8('a')], keysWithoutValues: [utf8('b')], morePages: [] });
  expect(keyDenialOf(stub({ name: 'ann', rights: rightsOf(entryOf()) }), 'read', targets, undefined)).toBe(
    `${DENIED}the user ann has no right to read the key b`,
  );
});

test('a transaction needs the right to read each range that it asks for together with its keys', () => {
  const keys = CALLS.BraidTxnRead.keys as (request: object) => Target[];
  const morePages = [{ startKey: utf8('n'), endKey: utf8('x') }];
  const targets = keys({ keys: [utf8('a')], keysWithoutValues: [], morePages });
  expect(keyDenialOf(stub({ name: 'ann', rights: rightsOf(entryOf()) }), 'read', targets, undefined)).toContain(
    formatRange(span('n', 'x')),
  );
});

describe('the gate', () => {
  function gateOf(entries: AccessEntry[] | undefined) {
    const [table, clock, audit, warn] = [new AccessTable(), new ManualClock(), vi.fn(), vi.fn()];
    table.merge(entries ?? []);
    const gate = new AccessGate({ clock, log: stub({ warn }) }, () => entries && table, audit);
    const update = (more: Partial<AccessEntry>): void => {
      table.merge([entryOf({ version: table.version + 1, ...more })]);
      gate.enforce();
    };
    return { gate, clock, audit, warn, update };
  }
  const NO_ROLE = { role: 'none', isRoleMissing: true } as const;
  const revocation = (name: string): AccessEntry => entryOf({ kind: 'Revocation', name, fingerprints: [] });
  const BY_NAME = [entryOf({ isAcceptedByName: true }), revocation('ann@5'), revocation('ann@2')];

  test.each<[string, Partial<Identity>, AccessEntry[] | undefined]>([
    ['starting', {}, undefined],
    ['starting', NO_ROLE, undefined],
    ['role-required', NO_ROLE, []],
    ['admin', { role: 'admin' }, [entryOf()]],
    ['user', NO_ROLE, [entryOf()]],
    ['unknown-user', NO_ROLE, [entryOf({ isDeleted: true })]],
    ['unknown-user', { fingerprint: 'g' }, [entryOf()]],
    ['revoked', { role: 'admin' }, [revocation('f')]],
    ['revoked', { role: 'admin' }, [revocation('k')]],
    ['user', { issuedMs: 0 }, BY_NAME],
    ['revoked', { fingerprint: 'g', issuedMs: 5_000 }, BY_NAME],
    ['user', { fingerprint: 'g', issuedMs: 5_001 }, BY_NAME],
  ])('answers %s to %j (%#)', (expected, identity, entries) => {
    const { gate, audit, warn } = gateOf(entries);
    const { verdict } = connect(gate, identity);
    const denials = Number(!['starting', 'admin', 'user'].includes(expected));
    expect(typeof verdict === 'string' ? verdict : verdict.role).toBe(expected);
    expect([audit.mock.calls.length, warn.mock.calls.length, gate.seen.all.length]).toEqual([
      denials,
      denials,
      Number(expected === 'user'),
    ]);
  });

  test.each<[Partial<AccessEntry>, boolean]>([
    [{ read: prefixes('a', 'c', 'e') }, false],
    [{ read: prefixes('a') }, true],
    [{ read: prefixes(''), write: prefixes('m') }, true],
    [{ isDeleted: true }, true],
  ])('after %j, evicts every connection of the user: %s', (more, isEvicted) => {
    const { gate, update } = gateOf([entryOf()]);
    const [admin, users] = [connect(gate, { role: 'admin' }), numbered(2, () => connect(gate))];
    update(more);
    for (const { caller, destroy } of users) {
      expect(caller).toMatchObject({
        isEvicted,
        rights: isEvicted ? { read: [], write: [] } : rightsOf(entryOf(more)),
      });
      expect(destroy).toHaveBeenCalledTimes(Number(isEvicted));
    }
    expect(admin.caller.isEvicted).toBe(false);
  });

  test('drains the open streams of an evicted caller, once, and ignores closed connections', async () => {
    const { gate, update, clock } = gateOf([entryOf()]);
    const [open, closed, drain] = [connect(gate), connect(gate), vi.fn()];
    closed.destroy();
    numbered(3, (i) => open.caller.onEviction(() => void drain(i)))[1]?.();
    update({ isDeleted: true });
    update({ isDeleted: true });
    expect([drain.mock.calls.flat(), gate.isDraining, closed.caller.isEvicted]).toEqual([[0, 2], true, false]);
    await clock.step();
    expect([clock.monoMs(), gate.isDraining]).toEqual([1_000, false]);
  });

  test('gives a forwarded call the rights of its user', () => {
    const { gate } = gateOf([entryOf()]);
    expect(['ann', 'bob'].map((name) => gate.forwardedBy(identityOf({ role: 'admin' }), name).rights)).toEqual([
      rightsOf(entryOf()),
      { read: [], write: [] },
    ]);
  });
});

test('a period records ten denials of each caller, and sixty in all', () => {
  let nowMs = 5;
  const isRecorded = denialLimit({ monoMs: () => nowMs }, 100);
  expect(numbered(7, (caller) => numbered(11, () => isRecorded(`${caller}`)).filter(Boolean).length)).toEqual([
    10, 10, 10, 10, 10, 10, 0,
  ]);
  nowMs = 104;
  expect(isRecorded('0')).toBe(false);
  nowMs = 105;
  expect(isRecorded('0')).toBe(true);
});

test('the eight newest certificates of a user are remembered, by issue and then by expiry', () => {
  const seen = new SeenCertificates();
  for (const i of [5, 4, 0, 8, 2, 3, 7, 1, 6, 4]) {
    seen.add(identityOf({ fingerprint: `${i}`, issuedMs: Math.floor(i / 2) || undefined, expiryMs: i % 2 }));
  }
  expect(
    seen
      .of('ann')
      .map(({ fingerprint }) => fingerprint)
      .join(''),
  ).toBe('12345678');
});

test('deleted ranges are kept for each caller, up to eight', () => {
  const deleted = new DeletedRanges();
  const apart = numbered(9, (i) => span(`${i}a`, `${i}b`));
  deleted.add('none', [span('a', 'a')]);
  expect(deleted.isEmpty).toBe(true);
  deleted.add('eight', apart.slice(1));
  deleted.add('nine', apart);
  deleted.add('nested', [span('x', 'y'), span('m', ''), span('a', 'f'), span('b', 'c')]);
  expect(plain(deleted.take((caller) => caller === 'nine'))).toEqual(
    plain([{ caller: 'nine', ranges: [span('0a', '8b')] }]),
  );
  expect(plain(deleted.take().map(({ ranges }) => ranges))).toEqual(
    plain([apart.slice(1), [span('a', 'f'), span('m', '')]]),
  );
});

test('every field of an entry changes the digest, and a table takes each entry once', () => {
  const changes: Partial<AccessEntry>[] = [
    {},
    { version: 2 },
    { isAcceptedByName: true },
    { groups: ['g'] },
    { certificates: [identityOf()] },
    { certificates: [identityOf({ issuedMs: 1 })] },
    { certificates: [identityOf()], groups: ['g'] },
  ];
  const digests = changes.map(entryOf).map((entry) => {
    const table = new AccessTable();
    expect([table.version, table.merge([entry, entry]), table.version]).toEqual([0, [entry], entry.version]);
    return table.digest;
  });
  expect(new Set(digests).size).toBe(changes.length);
  expect(newerFieldsOf(entryOf({ certificates: [identityOf()] }))).toEqual([false, [['f', 'k', 9]], []]);
});

describe("a store's copy", () => {
  async function storeOf(folder: string = '') {
    const root = await mkdtemp(join(tmpdir(), 'braid-access-'));
    const [dataDir, clock, warn, saved] = [join(root, folder), new ManualClock(), vi.fn(), new AccessTable()];
    saved.merge([entryOf()]);
    const reportAccess = vi.fn<(request: object) => Promise<object>>().mockResolvedValue({ term: 1 });
    const access = new StoreAccess({
      env: { clock, log: stub({ warn, debug: () => {} }) },
      pd: stub({ clusterId: 7n, reportAccess }),
      dataDir,
      storeId: 1,
      saved,
    });
    onTestFinished(async () => {
      await access.close();
      await rm(root, { recursive: true });
    });
    const report = async (reply: object = {}): Promise<object | undefined> => {
      reportAccess.mockResolvedValueOnce({ term: 1, ...reply });
      await access.report();
      return reportAccess.mock.lastCall?.[0];
    };
    return { access, report, reportAccess, dataDir, clock, warn };
  }

  test('reports until PD has answered, and tells a new leader of the certificates again', async () => {
    const { access, report, reportAccess, clock } = await storeOf();
    connect(access.gate);
    numbered(60, (i) => connect(access.gate, { name: `${i}` }));
    await clock.settle(sleep(clock, 60_000, 'test'));
    connect(access.gate, { name: 'one too many' });
    access.deletions.add('ann', [span('a', 'b')]);
    reportAccess.mockRejectedValueOnce(new Error('down'));
    await expect(access.report()).rejects.toThrow('down');
    expect(await report({ entries: [] })).toMatchObject({
      isSaved: true,
      enforcesCutoffs: true,
      denials: numbered(60, () => ({})),
      seen: [{}],
      deletions: [{}],
      lost: [],
    });
    expect(await report({ term: 2 })).toMatchObject({ denials: [], seen: [], deletions: [], lost: [entryOf()] });
    expect(await report({ term: 2 })).toMatchObject({ seen: [{}], lost: [] });
  });

  test('confirms each change once it is saved and the evicted callers are gone', async () => {
    const { access, report, dataDir, clock } = await storeOf();
    connect(access.gate).caller.onEviction(() => {});
    await report({ entries: [entryOf({ version: 2 })] });
    expect(await report()).toMatchObject({ isSaved: false, lost: [] });
    await vi.waitFor(async () => expect(await report()).toMatchObject({ isSaved: true }), {
      interval: 2,
      timeout: 15_000,
    });
    await report({ entries: [entryOf({ version: 3, write: [], certificates: [identityOf()] })] });
    await access.close();
    expect((await readSavedAccess(dataDir, 7n))?.entries).toEqual(access.table.entries);
    expect(await report()).toMatchObject({ isSaved: false });
    await clock.step();
    expect(await report()).toMatchObject({ isSaved: true });
    await report({ entries: [entryOf({ version: 4 })] });
    await access.close();
    expect((await readSavedAccess(dataDir, 7n))?.version).toBe(3);
  });

  test('warns, and does not confirm, if it cannot be saved', async () => {
    const { access, report, warn } = await storeOf('missing');
    await report({ entries: [entryOf({ version: 2 })] });
    await vi.waitFor(() => expect(warn).toHaveBeenCalled(), { interval: 2, timeout: 15_000 });
    expect(await report()).toMatchObject({ isSaved: false });
    await access.close();
    expect(warn).toHaveBeenCalledOnce();
  });

  test.each([
    [{}, true],
    [{ entries: [{ ...entryOf(), certificates: undefined }] }, true],
    [{ format: 2 }, false],
    [{ clusterId: '8' }, false],
    [{ entries: [] }, false],
  ])('is read only from an intact file of its cluster (%#)', async (fields, isRead) => {
    const { access, dataDir } = await storeOf();
    const { digest, entries } = access.table;
    await writeFile(join(dataDir, 'ACCESS'), JSON.stringify({ format: 1, clusterId: '7', digest, entries, ...fields }));
    expect((await readSavedAccess(dataDir, 7n))?.entries).toEqual(isRead ? entries : undefined);
  });

  test.each([
    [undefined, [1_000, 2_000]],
    [[], [100, 1_100]],
    [[entryOf({ version: 2 })], [100, 1_100]],
    [[entryOf({ version: 2, write: [] })], [100, 200]],
  ])('reports sooner after a change and during an eviction (%#)', async (entries, times) => {
    const { access, reportAccess, clock } = await storeOf('missing');
    connect(access.gate).caller.onEviction(() => {});
    reportAccess.mockResolvedValue({ term: 1, entries });
    const running = access.run();
    await drainMicrotasks();
    for (const timeMs of times) {
      await clock.step();
      expect(clock.monoMs()).toBe(timeMs);
    }
    await access.close();
    await running;
    expect(reportAccess).toHaveBeenCalledTimes(3);
  });
});

test.each<[string, Role | undefined, string[]]>([
  ['/pdpb.PD/GetRegion', undefined, ['user', 'read', 'write', 'admin']],
  ['/pdpb.PD/GetOperator', undefined, ['read', 'write', 'admin']],
  ['/store/Call', 'read', ['user', 'read', 'write', 'admin']],
  ['/store/Call', 'write', ['user', 'write', 'admin']],
  ['/store/Call', 'admin', ['admin']],
  ['/store/Call', undefined, ['admin']],
])('%s, for which its service names the role %s, is open to %j', (path, needed, allowed) => {
  const own = needed && new Map([[path, needed]]);
  const roles = ['none', 'user', 'read', 'write', 'admin'] as const;
  expect(roles.filter((role) => denialOfMethod(role, path, own) === undefined)).toEqual(allowed);
});
