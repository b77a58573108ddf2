/** The rules for prefixes, for merging tables, and for the documents of users. */
import { PassThrough } from 'node:stream';
import { expect, test } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { formatRange } from '../../../src/base/key-range.ts';
import { SILENT_LOGGER } from '../../../src/env/log.ts';
import { AccessTable } from '../../../src/meta/access.ts';
import { USER_LEVEL } from '../../../src/meta/feature-level.ts';
import { emptyEntry } from '../../../src/pd/documents/access-document.ts';
import { planAccess, planAccessDelete } from '../../../src/pd/documents/access-plan.ts';
import { decodeAccess, encodeAccess } from '../../../src/pd/state/access-record.ts';
import { AccessGate } from '../../../src/server/access/access-gate.ts';
import { hasRange, rightsOf } from '../../../src/server/access/rights.ts';
import { ManualClock } from '../../support/manual-clock.ts';

const CERTIFICATE = 'ab'.repeat(32);
const user = (name: string, spec: object): object => ({ kind: 'User', metadata: { name }, spec });
const plan = (documents: object[], featureLevel = USER_LEVEL) =>
  planAccess({ access: new AccessTable(), featureLevel, wallMs: 1e12 }, documents);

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
  const deletion = planAccessDelete({ access: first, featureLevel: USER_LEVEL, wallMs: 1 }, 'User', 'u', 0);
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

test('users need their feature level, and have limits', () => {
  expect(plan([user('u', {})], USER_LEVEL - 1).results[0]?.refusal?.message).toContain('0.10.0');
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
  const identity = { role: 'admin', name: 'ada', fingerprint: 'another', keyFingerprint: 'key' } as const;
  const connection = new PassThrough();
  expect(gate.admit(identity, connection)).toMatchObject(identity);
  table.merge([{ ...emptyEntry('Revocation', CERTIFICATE, 1), fingerprints: ['key'] }]);
  gate.enforce();
  expect([connection.destroyed, gate.admit(identity, connection)]).toEqual([true, 'revoked']);
});
