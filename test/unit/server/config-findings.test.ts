/** What PD finds when it compares the settings, versions and labels of all processes. */
import { expect, test } from 'vitest';
import { type ConfigFacts, configFindings, type Told } from '../../../src/server/pd/checks/config.ts';

const OF_MEMBERS = {
  'placement.location-labels': ['zone', 'host'],
  'placement.region-max-size': 1_048_576,
  'placement.merge-source-size-max': 131_072,
  'group.tick': 100,
};
const OF_STORES = { 'raftstore.region-max-size': 1_048_576, 'raftstore.tick': 100, 'raftstore.snapshot-sends-max': 4 };
const SUBJECTS = ['member pd1', 'member pd2', 'member pd3', 'store 1', 'store 2', 'store 3'];

/** @param changes the settings that differ from the usual ones, by the start of a subject */
const toldWith = (changes: Readonly<Record<string, object>> = {}, origin = 'file'): Told[] =>
  SUBJECTS.map((subject) => {
    const role = subject.startsWith('store') ? 'store' : 'pd';
    const own = Object.entries(changes).flatMap(([start, change]) =>
      subject.startsWith(start) ? Object.entries(change) : [],
    );
    const all = [...Object.entries(role === 'pd' ? OF_MEMBERS : OF_STORES), ...own];
    const settings = new Map(
      all.map(([name, value]: [string, unknown]) => [name, { value, text: JSON.stringify(value), origin }]),
    );
    return { subject, failure: undefined, settings: { version: '0.1.0', role, settings } };
  });
const storesWith = (...labels: Record<string, string>[]): ConfigFacts['stores'] =>
  labels.map((own, i) => ({ id: i + 1, labels: own }));
const member = { isVoter: true, clientUrls: [] };

const SOUND: ConfigFacts = {
  stores: storesWith({}, {}, {}),
  members: [member, member, member],
  maxReplicas: 3,
  problems: [],
  told: toldWith(),
  runTime: {},
};
const withStore2 = (change: (told: Told) => Told): Told[] =>
  toldWith().map((one) => (one.subject === 'store 2' ? change(one) : one));
const SIZES = {
  member: { 'placement.region-max-keys': 3_840_000 },
  store: { 'raftstore.region-max-keys': 3_840_000 },
  'store 1': { 'raftstore.region-max-keys': 960_000 },
};

test.each<[string, Partial<ConfigFacts>, string[]]>([
  ['a sound cluster', {}, []],
  [
    'another version',
    { told: withStore2((one) => ({ ...one, settings: { ...one.settings!, version: '0.0.9' } })) },
    ['VersionDiffers store 2'],
  ],
  [
    'settings that differ',
    {
      told: toldWith({
        'store 3': { 'raftstore.tick': 200, 'raftstore.snapshot-sends-max': 9 },
        'member pd2': { 'group.tick': 50 },
      }),
    },
    ['SettingDiffers store 3', 'SettingDiffers member pd2'],
  ],
  [
    'labels that are missing or given twice',
    {
      stores: storesWith(
        { host: 'h1', zone: 'a', name: 'pod1' },
        { host: 'h2', zone: 'b', name: 'pod1' },
        { host: 'h3' },
      ),
    },
    ['LabelMissing store 3', 'LabelTwice store 2'],
  ],
  [
    'region sizes that do not fit those of PD, and merges that would be split',
    {
      told: toldWith({
        'store 1': { 'raftstore.region-max-size': 4_000_000 },
        member: { 'placement.merge-source-size-max': 600_000 },
      }),
    },
    ['SettingDiffers store 1', 'RegionSizeDiffers store 1', 'MergeSizeTooLarge cluster'],
  ],
  ['default region sizes that differ, as during an upgrade', { told: toldWith(SIZES, 'default') }, []],
  [
    'configured region sizes that differ',
    { told: toldWith(SIZES) },
    ['SettingDiffers store 1', 'RegionSizeDiffers store 1'],
  ],
  [
    'run-time settings, which win over the files of the members',
    {
      runTime: { 'merge-source-size-max': '600KiB', 'location-labels': ['host', 'rack'] },
      told: toldWith({ 'member pd2': { 'placement.merge-source-size-max': 1, 'placement.location-labels': ['zone'] } }),
      stores: storesWith({ rack: 'r1', zone: 'a' }, {}, {}),
    },
    ['LabelMissing store 2', 'LabelMissing store 3', 'MergeSizeTooLarge cluster'],
  ],
  [
    'too few stores and an even number of members',
    {
      members: [member, member],
      problems: ['StoreDown', 'TooFewStores'].map((code) => ({ code, message: '', hint: '' })),
    },
    ['TooFewStores cluster', 'EvenMembers cluster'],
  ],
  [
    'a process that does not answer',
    { told: withStore2((one) => ({ ...one, settings: undefined, failure: 'refused' })) },
    ['NoAnswer store 2'],
  ],
])('%s', (_, change, expected) => {
  expect(configFindings({ ...SOUND, ...change }).map(({ code, subject }) => `${code} ${subject}`)).toEqual(expected);
});

test('a setting that differs is shown with its origin and the usual value', () => {
  expect(configFindings({ ...SOUND, told: toldWith({ 'store 3': { 'raftstore.tick': 200 } }) })).toMatchObject([
    { setting: 'raftstore.tick', message: 'raftstore.tick is 200 (file), but other processes use 100' },
  ]);
});
