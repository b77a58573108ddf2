/** Each step of the production page that a cluster lacks gives one finding with a command. The drill runs the check on a real cluster. */
import { expect, test } from 'vitest';
import type { Told } from '../../../src/server/pd/checks/config.ts';
import { explanationsOf } from '../../../src/cli/ctl/codes/index.ts';
import { type ProductionFacts, productionFindings } from '../../../src/server/pd/checks/production.ts';

const DAY_MS = 86_400_000;
const SETTINGS = { 'server.status-addr': 'h:20180', 'server.status-probes-only': false };

const told = (change: object = {}, reported: object = { isScraped: true }, subject = 'store 1'): Told => ({
  subject,
  failure: undefined,
  settings: {
    version: '0.11.0',
    role: 'store',
    settings: new Map(
      Object.entries({ ...SETTINGS, ...change }).map(([name, value]) => [name, { value, text: '', origin: 'file' }]),
    ),
    bindingProblem: '',
    ...reported,
  },
});
const storesIn = (...zones: (string | undefined)[]): ProductionFacts['stores'] =>
  zones.map((zone, i) => ({ id: i + 1, labels: zone === undefined ? {} : { zone } }));
const member = (isVoter: boolean) => ({ isVoter, clientUrls: ['https://h:2379'] });
const user = { read: [], write: ['73'], fingerprints: ['f'], isAcceptedByName: false };
const restore = (day: number, source: string) => ({
  unixMs: day * DAY_MS,
  ...(source === 'archive' && { subtype: source }),
});

const READY: ProductionFacts = {
  hasTls: true,
  members: [member(true), member(true), member(true)],
  stores: storesIn('a', 'b', 'c'),
  maxReplicas: 3,
  problems: [],
  told: [told()],
  users: [user],
  archives: [{ location: '/mnt/my backup', newestPointUnixMs: 1 }],
  restores: [restore(0, 'archive'), restore(150, 'archive')],
  nowMs: 200 * DAY_MS,
};

test.each<[string, Partial<ProductionFacts>]>([
  ['everything', {}],
  ['a version that does not report its scrapes', { told: [told({}, {})] }],
  ['no status port', { told: [told({ 'server.status-addr': '' })] }],
  ['a user that is accepted by name', { users: [{ ...user, fingerprints: [], isAcceptedByName: true }] }],
])('a cluster with %s lacks nothing', (_, change) => {
  expect(productionFindings({ ...READY, ...change })).toEqual([]);
});

test.each<[string, string, Partial<ProductionFacts>]>([
  ['TooFewMembers', '--join https://h:2379,https://h:2379', { members: [member(true), member(true), member(false)] }],
  ['TooFewReplicas', 'braid ctl apply', { maxReplicas: 1 }],
  ['LabelMissing', 'braid ctl store label 3 zone=', { stores: storesIn('a', 'b', undefined) }],
  ['TooFewZones', '--labels zone=', { stores: storesIn('a', 'b', 'b') }],
  ['NoTls', 'braid cert create', { hasTls: false }],
  ['NoUser', 'braid ctl user add', { users: [{ ...user, fingerprints: [] }] }],
  ['NoUser', 'braid ctl user add', { users: [{ ...user, read: [''] }] }],
  ['NoArchive', 'braid archive run ARCHIVE', { archives: [] }],
  ['NoArchive', 'first base', { archives: [{ location: undefined, newestPointUnixMs: undefined }] }],
  ['ArchiveStale', 'its hint', { problems: [{ code: 'ArchiveStale', message: 'old', hint: 'its hint' }] }],
  ['ReadsNotVerified', 'npm ci && npm pack', { told: [told({}, { bindingProblem: 'the package has none' })] }],
  ['ReadsNotVerified', 'C++ compiler', { told: [told({}, { bindingProblem: undefined })] }],
  ['NotMonitored', 'prometheus --config.file', { told: [told({}, { isScraped: false })] }],
  ['RestoreNotRehearsed', "braid restore '/mnt/my backup' --to latest", { restores: [restore(99, 'archive')] }],
  ['RestoreNotRehearsed', 'braid restore', { restores: [restore(199, 'backup')] }],
  ['NoAnswer', 'start it', { told: [{ subject: 'store 1', settings: undefined, failure: 'refused' }] }],
])('%s suggests %s', (code, hint, change) => {
  expect(productionFindings({ ...READY, ...change })).toMatchObject([
    { code, hint: expect.stringContaining(hint) as string },
  ]);
  expect(explanationsOf(code)).not.toEqual([]);
});

test('many processes with the same gap give one finding', () => {
  const all = Array.from({ length: 200 }, (_, i) => told({}, { isScraped: false }, `store ${i + 1}`));
  expect(productionFindings({ ...READY, told: all })).toMatchObject([
    { subject: 'store 1, store 2, store 3, store 4, store 5, store 6 and 194 more' },
  ]);
});
