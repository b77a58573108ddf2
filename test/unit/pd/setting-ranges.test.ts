/** Every value that version 0.10.0 accepts for a setting of PD stays accepted, wherever it is given. Ranges may only grow. */
import { expect, test } from 'vitest';
import { DEFAULT_PLACEMENT_CONFIG } from '../../../src/pd/defaults.ts';
import { parseConfigDocument } from '../../../src/pd/documents/config-document.ts';
import { parametersOf } from '../../../src/pd/schedule/parameters.ts';
import { parseSetting, type Setting, settingName, SETTINGS } from '../../../src/server/settings.ts';

type Kind = 'duration' | 'size' | 'integer' | 'ratio';

/** The ranges of a Config document, in milliseconds and bytes. */
const DOCUMENT_RANGES: readonly (readonly [name: string, kind: Kind, min: number, max: number])[] = [
  ['max-replicas', 'integer', 1, 15],
  ['store-disconnected', 'duration', 100, 3600000],
  ['store-down', 'duration', 100, 604800000],
  ['error-replace-after', 'duration', 100, 604800000],
  ['step-store-silent', 'duration', 100, 86400000],
  ['store-check', 'duration', 100, 3600000],
  ['store-heartbeat-save', 'duration', 0, 86400000],
  ['low-space-ratio', 'ratio', 0.01, 1],
  ['leader-schedule-limit', 'integer', 0, 100000],
  ['region-schedule-limit', 'integer', 0, 100000],
  ['replica-schedule-limit', 'integer', 0, 100000],
  ['merge-schedule-limit', 'integer', 0, 100000],
  ['running-operators-max', 'integer', 1, 100000],
  ['waiting-per-maker-max', 'integer', 1, 10000],
  ['store-limit-per-minute', 'integer', 1, 1000000],
  ['store-snapshots-max', 'integer', 1, 10000],
  ['store-pending-peers-max', 'integer', 1, 10000],
  ['operator-expiry', 'duration', 100, 3600000],
  ['fast-step', 'duration', 1000, 86400000],
  ['fast-step-ms-per-mib', 'integer', 0, 3600000],
  ['slow-step', 'duration', 1000, 86400000],
  ['slow-step-ms-per-mib', 'integer', 0, 3600000],
  ['push-interval', 'duration', 10, 60000],
  ['push-quick', 'duration', 10, 600000],
  ['push-slow', 'duration', 10, 600000],
  ['operator-history-max', 'integer', 1, 100000],
  ['patrol-interval', 'duration', 10, 60000],
  ['patrol-batch-max', 'integer', 1, 10000],
  ['scheduler-interval', 'duration', 10, 600000],
  ['warmup-reported-ratio', 'ratio', 0, 1],
  ['warmup-max', 'duration', 0, 3600000],
  ['leader-tolerance', 'integer', 0, 10000],
  ['region-tolerance-ratio', 'ratio', 0, 1000],
  ['reconcile-interval', 'duration', 10, 60000],
  ['proxy-threshold', 'duration', 0, 86400000],
  ['split-merge-interval', 'duration', 0, 604800000],
  ['merge-source-size-max', 'size', 0, 1099511627776],
  ['merge-source-keys-max', 'integer', 0, 1000000000],
  ['merge-qps-max', 'integer', 1, 1000000000],
  ['merge-flow-max', 'size', 1, 1099511627776],
  ['merge-rate', 'size', 1, 1099511627776],
  ['merged-size-max', 'size', 1, 1099511627776],
];

/** The settings that only files, flags and variables can give. They accept any positive value. */
const STARTUP_SETTINGS: readonly (readonly [name: string, kind: Kind])[] = [
  ['placement.event-history-max', 'integer'],
  ['placement.region-max-size', 'size'],
  ['placement.region-max-keys', 'integer'],
  ['allocation.id-window', 'integer'],
  ['allocation.tso-window', 'duration'],
  ['allocation.tso-update', 'duration'],
  ['allocation.tso-wait-rounds-max', 'integer'],
  ['transactions.history', 'duration'],
  ['group.tick', 'duration'],
  ['group.heartbeat-ticks', 'integer'],
  ['group.election-ticks', 'integer'],
  ['group.leader-lease', 'duration'],
  ['group.log-keep-entries', 'integer'],
  ['group.log-keep', 'size'],
];

const written = (kind: Kind, value: number): string | number =>
  kind === 'duration' ? `${value}ms` : kind === 'size' ? `${value}B` : value;

const configDocument = (spec: object): unknown => ({ kind: 'Config', metadata: { name: 'placement' }, spec });

/** A file gives numbers as numbers, and a flag or a variable gives them as text. */
function expectAcceptedAtStartup(name: string, kind: Kind, more: readonly number[]): void {
  const setting = SETTINGS.pd.find((one) => settingName(one) === name) as Setting;
  for (const value of [1, kind === 'duration' ? 2 ** 31 - 1 : Number.MAX_SAFE_INTEGER, ...more]) {
    expect(parseSetting(setting, written(kind, value))).toEqual({ value });
    expect(parseSetting(setting, String(written(kind, value)))).toEqual({ value });
  }
}

test.each(DOCUMENT_RANGES)('%s keeps its range in a Config document and at startup', (name, kind, min, max) => {
  for (const value of [min, max]) {
    expect(parseConfigDocument(configDocument({ [name]: written(kind, value) }))).toMatchObject({
      value: { values: new Map([[name, value]]) },
    });
  }
  expectAcceptedAtStartup(`placement.${name}`, kind, [min, max]);
});

test.each(STARTUP_SETTINGS)('%s keeps its range at startup', (name, kind) => {
  expectAcceptedAtStartup(name, kind, []);
});

test('a Config document accepts up to 16 location labels and both values of joint-consensus', () => {
  const labels = Array.from({ length: 16 }, (_, i) => `level${i}`);
  for (const spec of [
    { 'location-labels': [], 'joint-consensus': false },
    { 'location-labels': labels, 'joint-consensus': true },
  ]) {
    expect(parseConfigDocument(configDocument(spec))).toMatchObject({
      value: { values: new Map(Object.entries(spec)) },
    });
  }
});

test.each([
  ['balance-leader', 'tolerance', 'count', 1, 100_000],
  ['balance-leader', 'limit', 'count', 0, 200_000],
  ['balance-region', 'tolerance', 'ratio', 0, 1_000],
  ['balance-region', 'limit', 'count', 0, 200_000],
  ['replica-checker', 'limit', 'count', 0, 200_000],
  ['merge-checker', 'limit', 'count', 0, 200_000],
  ['merge-checker', 'max-merge-region-size', 'bytes', 0, 2 ** 41],
  ['merge-checker', 'max-merge-region-keys', 'count', 0, 2e9],
  ['merge-checker', 'split-merge-interval', 'milliseconds', 0, 604_800_000],
] as const)('the parameter %s %s keeps its unit and range', (owner, name, unit, min, max) => {
  // Some parameters are bounded by another setting, which a file can raise beyond the range of a document.
  const config = {
    ...DEFAULT_PLACEMENT_CONFIG,
    runningOperatorsMax: 200_000,
    regionMaxSizeBytes: 2 ** 41,
    regionMaxKeys: 2e9,
  };
  const parameter = parametersOf(owner).find((one) => one.name === name);
  expect(parameter?.unit).toBe(unit);
  expect(parameter?.minOf(config)).toBeLessThanOrEqual(min);
  expect(parameter?.maxOf(config)).toBeGreaterThanOrEqual(max);
});
