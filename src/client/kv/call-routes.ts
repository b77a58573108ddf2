/** The parts of a call kind that depend only on the shape of its arguments: one key, sorted keys, or a range. */
import type { KeyRange } from '../../base/key-range.ts';
import { keyText } from '../core/call.ts';
import type { CallKind } from '../core/call-kind.ts';
import type { DataWrite } from './records.ts';

export interface OneKey {
  readonly key: Uint8Array;
}

/** The keys are in ascending order, without duplicates. */
export interface Keys {
  readonly keys: readonly Uint8Array[];
}

/** The range may span several regions. Each attempt covers only the part in the region to which it is sent. */
export interface Range {
  readonly range: KeyRange;
}

export interface ScanArgs extends Range {
  readonly limit: number;
  readonly keysOnly: boolean;
  readonly reverse: boolean;
  /** For a scan that continues in a region: the epoch version in which the region returned its first page. */
  readonly openedAt?: number | undefined;
}

type Route<Args> = Pick<CallKind<Args>, 'routingKey' | 'isDescending' | 'lastKey' | 'payloadBytes' | 'describe'>;

export const byKey = (name: string): Route<OneKey> => ({
  routingKey: ({ key }) => key,
  payloadBytes: ({ key }) => key.length,
  describe: ({ key }) => `${name} of ${keyText(key)}`,
});

export const byKeys = (describe: (args: Keys) => string): Route<Keys> => ({
  routingKey: ({ keys }) => keys[0] as Uint8Array,
  lastKey: ({ keys }) => keys.at(-1) as Uint8Array,
  payloadBytes: ({ keys }) => keys.reduce((sum, key) => sum + key.length, 0),
  describe,
});

type Write = Pick<DataWrite, 'key' | 'value' | 'condition'>;

const bytesOf = ({ key, value, condition }: Write): number =>
  key.length + (value?.length ?? 0) + (condition?.type === 'value' ? condition.value.length : 0);

/** The writes are in the ascending order of their keys, without duplicates. */
export const byWrites = <Args>(
  writesOf: (args: Args) => readonly Write[],
  describe: (args: Args) => string,
): Route<Args> => ({
  routingKey: (args) => (writesOf(args)[0] as Write).key,
  lastKey: (args) => (writesOf(args).at(-1) as Write).key,
  payloadBytes: (args) => writesOf(args).reduce((sum, write) => sum + bytesOf(write), 0),
  describe,
});

export const byRange = (name: string): Route<Range> => ({
  routingKey: ({ range }) => range.start,
  payloadBytes: ({ range }) => range.start.length + range.end.length,
  describe: ({ range }) => `${name} from ${keyText(range.start)}`,
});

export const BY_SCAN: Route<ScanArgs> = {
  ...byRange('scan'),
  routingKey: ({ range, reverse }) => (reverse ? range.end : range.start),
  isDescending: ({ reverse }) => reverse,
  describe: ({ range, reverse }) =>
    reverse ? `scan down from ${keyText(range.end)}` : `scan from ${keyText(range.start)}`,
};
