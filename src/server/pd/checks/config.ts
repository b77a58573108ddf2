/** Compares the settings, versions and labels of all processes, for `braid ctl check config`. */
import { parseSizeBytes } from '../../../base/units.ts';
import type { PlacementMember, Problem, ProcessSettings, StoreInfo } from '../../../client/admin/admin-wire.ts';

export interface ConfigFinding {
  readonly code: string;
  /** `store 2`, `member pd1` or `cluster`. */
  readonly subject: string;
  readonly storeId?: number | undefined;
  readonly setting?: string | undefined;
  readonly message: string;
  readonly hint: string;
}

/** A process and what it said; or why it said nothing. */
export interface Told {
  /** `store 2` or `member pd1` */
  readonly subject: string;
  readonly storeId?: number | undefined;
  readonly settings: ProcessSettings | undefined;
  readonly failure: string | undefined;
}

export interface ConfigFacts {
  /** The stores that are neither removed nor being removed. */
  readonly stores: readonly Pick<StoreInfo, 'id' | 'labels'>[];
  readonly members: readonly Pick<PlacementMember, 'isVoter' | 'clientUrls'>[];
  readonly maxReplicas: number;
  readonly problems: readonly Pick<Problem, 'code' | 'message' | 'hint'>[];
  readonly told: readonly Told[];
  /** What is set at run time, by names without section: it wins over the files of the placement members. */
  readonly runTime: Readonly<Record<string, unknown>>;
}

/**
 * Settings of stores that must be the same everywhere: those that decide whether two replicas agree, and those a region
 * would see change whenever its leader moves. Pace, memory and places may differ from machine to machine.
 */
const EQUAL_ON_STORES: readonly RegExp[] = [
  /^storage\.enable-ttl$/,
  /^raftstore\.(tick|heartbeat-ticks|election-ticks|leader-lease)$/,
  /^raftstore\.(entry-size-max|key-size-max|merge-max-log-gap|max-peer-down)$/,
  /^raftstore\.(region-max-size|region-max-keys|region-split-size|region-split-keys|region-initial-size)$/,
  /^raftstore\.(load-split-qps|load-split-flow|load-split-detect)$/,
  /^raftstore\.(proxy-threshold|leader-transfer-max-log-lag)$/,
];
/** Any member may lead, so all that the leader decides by must be the same. */
const EQUAL_ON_MEMBERS: readonly RegExp[] = [/^(placement|allocation|transactions|group)\./];

export function configFindings(facts: ConfigFacts): readonly ConfigFinding[] {
  const stores = facts.told.filter(({ settings }) => settings?.role === 'store');
  const members = facts.told
    .filter(({ settings }) => settings?.role === 'pd')
    .map((member) => withRunTime(member, facts.runTime));
  return [
    ...unanswered(facts.told),
    ...versions(facts.told),
    ...differences(stores, EQUAL_ON_STORES),
    ...differences(members, EQUAL_ON_MEMBERS),
    ...places(facts, members[0]),
    ...counts(facts),
    ...sizes(stores, members[0]),
    ...mergeLimits(stores[0], members[0]),
  ];
}

/** Sizes are written with their unit. */
const valueOf = (shown: unknown): unknown => (typeof shown === 'string' ? (parseSizeBytes(shown) ?? shown) : shown);

function withRunTime(member: Told, runTime: ConfigFacts['runTime']): Told {
  const { settings } = member;
  if (settings === undefined) {
    return member;
  }
  const set = Object.entries(runTime).map(
    ([name, shown]) =>
      [`placement.${name}`, { value: valueOf(shown), text: JSON.stringify(shown), origin: 'run time' }] as const,
  );
  return { ...member, settings: { ...settings, settings: new Map([...settings.settings, ...set]) } };
}

export const unanswered = (told: readonly Told[]): readonly ConfigFinding[] =>
  told
    .filter(({ failure }) => failure !== undefined)
    .map(({ subject, storeId, failure }) => ({
      code: 'NoAnswer',
      subject,
      storeId,
      message: `${subject} does not answer PD: ${failure}`,
      hint: 'start it, or check that the PD leader can reach its address',
    }));

/** The value most of them have; of equally many the one of the first. */
const usual = <T>(values: readonly T[]): T | undefined =>
  [...Map.groupBy(values, (value) => value)].toSorted(([, a], [, b]) => b.length - a.length)[0]?.[0];

function versions(told: readonly Told[]): readonly ConfigFinding[] {
  const known = told.filter(({ settings }) => settings !== undefined && settings.version !== '');
  const most = usual(known.map(({ settings }) => settings?.version));
  return known
    .filter(({ settings }) => settings?.version !== most)
    .map(({ subject, settings }) => ({
      code: 'VersionDiffers',
      subject,
      message: `it runs version ${settings?.version ?? ''}, but most processes run ${most ?? ''}`,
      hint: 'finish the upgrade: PD members first, then one store at a time',
    }));
}

/** The default size of a region depends on the disk and the version of a store, and PD plans for the smallest. */
const isDefaultSize = (name: string, setting: { readonly origin: string } | undefined): boolean =>
  /\.region-(max|split)-(size|keys)$/.test(name) && setting?.origin === 'default';

function differences(told: readonly Told[], patterns: readonly RegExp[]): readonly ConfigFinding[] {
  const names = [...new Set(told.flatMap(({ settings }) => [...(settings?.settings.keys() ?? [])]))].filter((name) =>
    patterns.some((pattern) => pattern.test(name)),
  );
  return names.flatMap((name) => {
    const texts = told.flatMap(({ subject, settings }) => {
      const setting = settings?.settings.get(name);
      return setting === undefined ? [] : [{ subject, setting }];
    });
    if (texts.every(({ setting }) => isDefaultSize(name, setting))) {
      return [];
    }
    const most = usual(texts.map(({ setting }) => setting.text));
    return texts
      .filter(({ setting }) => setting.text !== most)
      .map(({ subject, setting }) => ({
        code: 'SettingDiffers',
        subject,
        setting: name,
        message: `${name} is ${setting.text} (${setting.origin}), but other processes use ${most ?? ''}`,
        hint: 'use the same value everywhere, and restart the process that differs',
      }));
  });
}

function places({ stores }: ConfigFacts, member: Told | undefined): readonly ConfigFinding[] {
  const wanted = member?.settings?.settings.get('placement.location-labels')?.value;
  const keys = Array.isArray(wanted) ? wanted.filter((key): key is string => typeof key === 'string') : [];
  const missing = keys
    .filter((key) => stores.some(({ labels }) => labels[key] !== undefined))
    .flatMap((key) =>
      stores
        .filter(({ labels }) => labels[key] === undefined)
        .map(
          ({ id }): ConfigFinding => ({
            code: 'LabelMissing',
            subject: `store ${id}`,
            setting: 'server.labels',
            message: `it lacks the label ${key}, which other stores have, so its failure domain is unknown`,
            hint: `braid ctl store label ${id} ${key}=VALUE`,
          }),
        ),
    );
  const twice = stores.flatMap(({ id, labels }): readonly ConfigFinding[] => {
    const name = labels['name'];
    const other = stores.find((one) => one.id < id && one.labels['name'] === name);
    return name === undefined || other === undefined
      ? []
      : [
          {
            code: 'LabelTwice',
            subject: `store ${id}`,
            setting: 'server.labels',
            message: `it has the name ${name}, the same as store ${other.id}, so documents cannot distinguish them`,
            hint: `braid ctl store label ${id} name=OTHER`,
          },
        ];
  });
  return [...missing, ...twice];
}

export function ofCluster(
  isFound: boolean,
  code: string,
  message: string,
  hint: string,
  setting?: string,
): ConfigFinding[] {
  return isFound ? [{ code, subject: 'cluster', setting, message, hint }] : [];
}

function counts({ problems, members, maxReplicas }: ConfigFacts): readonly ConfigFinding[] {
  const setting = 'placement.max-replicas';
  const voters = members.filter(({ isVoter }) => isVoter).length;
  const evenReplicas = `regions have ${maxReplicas} replicas, which tolerate no more failures than ${maxReplicas - 1}`;
  const evenMembers = `PD has ${voters} members, which tolerate no more failures than ${voters - 1}`;
  const membersHint = 'add a member with "braid pd --join", or remove one';
  return [
    ...ofCluster(maxReplicas % 2 === 0, 'EvenReplicas', evenReplicas, 'use an odd number', setting),
    ...problems.flatMap(({ code, message, hint }) => ofCluster(code === 'TooFewStores', code, message, hint, setting)),
    ...ofCluster(voters > 0 && voters % 2 === 0, 'EvenMembers', evenMembers, membersHint),
  ];
}

const numberOf = (told: Told | undefined, name: string): number | undefined => {
  const value = told?.settings?.settings.get(name)?.value;
  return typeof value === 'number' ? value : undefined;
};

function sizes(stores: readonly Told[], member: Told | undefined): readonly ConfigFinding[] {
  if (member === undefined) {
    return [];
  }
  const found: ConfigFinding[] = [];
  for (const key of ['region-max-size', 'region-max-keys']) {
    const wanted = numberOf(member, `placement.${key}`);
    for (const store of stores) {
      const actual = numberOf(store, `raftstore.${key}`);
      const isDerived = (told: Told, name: string): boolean => isDefaultSize(name, told.settings?.settings.get(name));
      const isPlanned = isDerived(store, `raftstore.${key}`) && isDerived(member, `placement.${key}`);
      if (actual !== undefined && wanted !== undefined && actual !== wanted && !isPlanned) {
        const text = (told: Told, section: string): string =>
          told.settings?.settings.get(`${section}.${key}`)?.text ?? '';
        found.push({
          code: 'RegionSizeDiffers',
          subject: store.subject,
          setting: `raftstore.${key}`,
          message: `it splits regions above ${text(store, 'raftstore')}, but PD assumes ${text(member, 'placement')}`,
          hint: `give placement.${key} and raftstore.${key} the same value`,
        });
      }
    }
  }
  return found;
}

/** A limit of automatic merges, the setting that would undo such a merge, and the ratio that keeps them apart. */
const MERGE_LIMITS: readonly (readonly [merge: string, split: string, ratio: number])[] = [
  ['placement.merge-source-size-max', 'placement.region-max-size', 2],
  ['placement.merge-source-keys-max', 'placement.region-max-keys', 2],
  ['placement.merge-source-size-max', 'raftstore.region-initial-size', 4],
  ['placement.merge-qps-max', 'raftstore.load-split-qps', 2],
  ['placement.merge-flow-max', 'raftstore.load-split-flow', 2],
];

function mergeLimits(store: Told | undefined, member: Told | undefined): readonly ConfigFinding[] {
  return MERGE_LIMITS.filter(([merge, split, ratio]) => {
    const splitAt = numberOf(split.startsWith('placement.') ? member : store, split) ?? 0;
    return splitAt > 0 && (numberOf(member, merge) ?? 0) * ratio > splitAt;
  }).map(([merge, split, ratio]) => ({
    code: 'MergeSizeTooLarge',
    subject: 'cluster',
    setting: merge,
    message: `merged regions can be split again (${split})`,
    hint: `set ${merge} to at most 1/${ratio} of ${split}`,
  }));
}
