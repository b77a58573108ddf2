/** The rules for prefixes, for merging tables, and for the documents of users. */
import { PassThrough } from 'node:stream';
import { expect, test } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { formatRange } from '../../../src/base/key-range.ts';
import { SILENT_LOGGER } from '../../../src/env/log.ts';
import { AccessTable } from '../../../src/meta/access.ts';
import { emptyEntry } from '../../../src/pd/documents/access-document.ts';
import { planAccess, planAccessDelete } from '../../../src/pd/documents/access-plan.ts';
import { NO_CERTIFICATES } from '../../../src/pd/documents/user-certificates.ts';
import { DeletedRanges } from '../../../src/server/access/deleted-ranges.ts';
import { decodeAccess, encodeAccess } from '../../../src/pd/state/access-record.ts';
import { NO_STREAMS } from '../../../src/pd/stream/stream.ts';
import { TaskGroupState } from '../../../src/pd/taskgroup/state.ts';
import { AccessGate } from '../../../src/server/access/access-gate.ts';
import { hasRange, rightsOf } from '../../../src/server/access/rights.ts';
import { ManualClock } from '../../support/manual-clock.ts';

const CERTIFICATE = 'ab'.repeat(32);
const NO_GROUPS = { streams: NO_STREAMS, taskGroups: new TaskGroupState() };
const user = (name: string, spec: object): object => ({ kind: 'User', metadata: { name }, spec });
const plan = (documents: object[]) => planAccess({ ...NO_GROUPS, access: new AccessTable(), wallMs: 1e12 }, documents);

test('prefixes that contain or touch each other form one range', () => {
  const { read, write } = rightsOf({
    ...emptyEntry('User', 'u', 1),
    read: ['62', '6161', 'ffff', 'ff'],
    write: ['61', '64'],
  });
  expect(read.map(formatRange)).toEqual(['[a, c)', '[d, e)', expect.stringMatching(/^\[.xff, \+inf/i)]);
  expect(write.map(formatRange)).toEqual(['[a, b)', '[d, e)']);
  expect(hasRange(write, { start: utf8('z'), end: utf8('a') })).toBe(false);
});

test('tables agree in whichever order they merge, and a deleted user stays deleted and revoked', () => {
  const [first, second] = [new AccessTable(), new AccessTable()];
  const added = first.merge(plan([user('u', { fingerprints: [CERTIFICATE] })]).changes.access ?? []);
  const deletion = planAccessDelete({ ...NO_GROUPS, access: first, wallMs: 1 }, 'User', 'u', 0);
  const deleted = first.merge('changes' in deletion ? (deletion.changes.access ?? []) : []);
  second.merge([...deleted, ...added].map(encodeAccess).map(decodeAccess));
  expect([second.digest, second.get('User', 'u'), second.isRevoked(CERTIFICATE)]).toEqual([
    first.digest,
    undefined,
    true,
  ]);
});

test.each([
  [{ write: [''] }, 'spec.write[0] is empty'],
  [{ read: [null] }, 'spec.read[0] is empty'],
  [{ read: 'a/' }, 'must be a list'],
  [{ fingerprints: ['ab'] }, 'is not a SHA-256 fingerprint'],
])('a user with %j is refused', (spec, message) => {
  expect(plan([user('u', spec)]).results[0]?.refusal?.message).toContain(message);
});

test('users have limits', () => {
  const accepted = (length: number, prefix: string) =>
    plan(Array.from({ length }, (_, i) => user(`u${i}`, { read: [prefix] }))).results.findIndex(
      ({ refusal }) => refusal !== undefined,
    );
  expect([accepted(4097, 'a'), accepted(257, 'a'.repeat(4096))]).toEqual([4096, 256]);
});

test('a revocation with a public key closes and refuses every certificate with that key', () => {
  const table = new AccessTable();
  const gate = new AccessGate(
    { clock: new ManualClock(), log: SILENT_LOGGER },
    () => table,
    () => {},
  );
  const identity = {
    role: 'admin',
    name: 'ada',
    fingerprint: 'another',
    keyFingerprint: 'key',
    expiryMs: 1,
    isRoleMissing: false,
  } as const;
  const connection = new PassThrough();
  expect(gate.admit(identity, connection)).toMatchObject(identity);
  table.merge([{ ...emptyEntry('Revocation', CERTIFICATE, 1), fingerprints: ['key'] }]);
  gate.enforce();
  expect([connection.destroyed, gate.admit(identity, connection)]).toEqual([true, 'revoked']);
});

const certificate = (digit: string, key: string) => ({
  name: 'u',
  fingerprint: digit.repeat(64),
  keyFingerprint: key,
  expiryMs: 5,
});
const revocation = (digit: string) => ({ kind: 'Revocation', metadata: { name: digit.repeat(64) } });

/** Returns a function that applies documents to one table, through their stored form. */
function applierOf(access: AccessTable) {
  return (documents: object[], known = {}) => {
    const certificates = { ...NO_CERTIFICATES, ...known };
    const { changes, results } = planAccess({ ...NO_GROUPS, access, wallMs: 1e12, certificates }, documents);
    access.merge((changes.access ?? []).map(encodeAccess).map(decodeAccess));
    return results[0];
  };
}

test.each([
  ['another key', [certificate('1', 'old'), certificate('2', 'new')], true],
  ['the same key', [certificate('1', 'old'), certificate('2', 'old')], false],
  ['an unknown key', [certificate('1', 'old')], false],
])('whether the key of an old certificate is revoked if its renewal has %s', (_, shown, isRevoked) => {
  const access = new AccessTable();
  const apply = applierOf(access);
  apply([user('u', { fingerprints: ['1'.repeat(64), '2'.repeat(64)] })], { shown });
  apply([user('u', { fingerprints: ['2'.repeat(64)] }), revocation('1')]);
  expect([access.isRevoked('1'.repeat(64)), access.isRevoked('old')]).toEqual([true, isRevoked]);
});

test('the key of a certificate that was registered only by its fingerprint is revoked if it has connected', () => {
  const access = new AccessTable();
  applierOf(access)([user('u', { fingerprints: ['1'.repeat(64)] })]);
  expect(access.get('User', 'u')?.certificates).toEqual([]);
  applierOf(access)([user('u', { fingerprints: [] }), revocation('1')], { seenOf: () => [certificate('1', 'key')] });
  expect(access.isRevoked('key')).toBe(true);
});

test('a rotation under acceptance by name is stored with its time', () => {
  const access = new AccessTable();
  const apply = applierOf(access);
  const fingerprints = ['1'.repeat(64), '2'.repeat(64)];
  apply([user('u', { fingerprints: fingerprints.slice(0, 1) })], { shown: [certificate('1', 'old')] });
  apply([user('u', { fingerprints, acceptByName: true })], { shown: [certificate('2', 'new')] });
  apply([user('u', { read: ['a'] })]);
  expect(access.get('User', 'u')?.certificates.map(({ issuedMs }) => issuedMs)).toEqual([undefined, 1e12]);
});

test('acceptance by name ends with the document by which an older command line revokes', () => {
  const access = new AccessTable();
  const apply = applierOf(access);
  apply([user('u', { acceptByName: true })]);
  expect([apply([user('u', { read: ['a'] })])?.warnings, access.get('User', 'u')?.isAcceptedByName]).toEqual([
    [],
    true,
  ]);
  expect(apply([user('u', { fingerprints: [] })])?.warnings).toEqual([
    expect.stringContaining('can no longer connect'),
  ]);
  expect(access.get('User', 'u')?.isAcceptedByName).toBeUndefined();
});

test('the parts of a range deletion are joined, and many ranges become one', () => {
  const deleted = new DeletedRanges();
  const add = (caller: string, ...bounds: string[]) =>
    deleted.add(
      caller,
      bounds.map(([start = '', end = '']) => ({ start: utf8(start), end: utf8(end) })),
    );
  add('ada', 'bc', 'x', 'ab', 'ef', 'yz');
  add('shop', 'ab', 'cd', 'ef', 'gh', 'ij', 'kl', 'mn', 'op', 'qr');
  expect(deleted.take().map(({ ranges }) => ranges.map(formatRange))).toEqual([
    ['[a, c)', '[e, f)', '[x, +inf)'],
    ['[a, r)'],
  ]);
  expect(deleted.isEmpty).toBe(true);
});

test('a cutoff revokes the certificates of its user up to its second, apart from its exception', () => {
  const access = new AccessTable();
  const revoke = (name: string) => applierOf(access)([{ kind: 'Revocation', metadata: { name } }]);
  const isRevoked = (digit: string, issuedMs: number, name = 'u') =>
    access.isBeforeCutoff({ ...certificate(digit, 'key'), name, issuedMs });
  revoke(`u@5,except=${'1'.repeat(64)}`);
  expect([isRevoked('1', 5000), isRevoked('2', 5000), isRevoked('2', 6000)]).toEqual([false, true, false]);
  expect(revoke('u@now')?.name).toBe('u@1000000000');
  expect([isRevoked('1', 5000), isRevoked('1', 5000, 'v')]).toEqual([true, false]);
  expect(revoke('u@2000000000')?.refusal?.message).toContain('in the future');
});
