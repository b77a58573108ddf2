/** A record as one line of JSON: braid's own, Debezium's envelope, or that inside a CloudEvent. */
import { AppError } from '../../base/app-error.ts';
import { escapeKey, toHex, utf8 } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import type { StreamInfo } from '../../changestream/index.ts';
import { tsMs } from '../../meta/timestamp.ts';
import type { SinkChange, SinkRecord } from '../sink.ts';
import { ENVELOPE_SCHEMA, KEY_SCHEMA } from './debezium-schema.ts';
import { encodeValue, jsonOf, keyFields } from './encoding.ts';
import type { Encoding, Format } from './format-names.ts';

export interface FormatOptions {
  /** Default `native`. */
  readonly format?: Format | undefined;
  /** Default `utf8`. */
  readonly encoding?: Encoding | undefined;
  readonly stream: string;
  /** What the changes hold; default `new`. */
  readonly values?: StreamInfo['values'] | undefined;
  /** The id of the cluster. */
  readonly cluster: string;
  /** The version of braid. */
  readonly version: string;
}

type Shape = (record: SinkRecord, options: FormatOptions, nowMs: number) => object;

export const operationOf = ({ type }: SinkChange): string => (type === 'delete-range' ? 'deleteRange' : type);

export const isStrict = ({ format }: FormatOptions): boolean =>
  format === 'debezium-strict' || format === 'debezium-schema';

/** A stream of keys only does not know the value, which is not the same as an empty one. */
const valueOf = ({ type, value }: SinkChange, { values }: FormatOptions): Uint8Array | undefined =>
  type === 'put' && values !== 'keys' ? value : undefined;

const causeOf = ({ isExpiry }: SinkChange): string => (isExpiry ? 'ttl' : 'client');

const rangeFields = ({ start, end }: KeyRange, encoding: Encoding): object => ({
  ...keyFields('key', start, encoding),
  ...keyFields('endKey', end, encoding),
});

function controlFields(record: Exclude<SinkRecord, { readonly type: 'change' }>, encoding: Encoding): object {
  const ts = String(record.ts);
  switch (record.type) {
    case 'watermark':
      return { ts, resolvedTs: record.resolvedTs?.toString() };
    case 'reset':
      return {
        token: record.token,
        ts,
        reason: 'history-gone',
        ...rangeFields(record.range, encoding),
        action: record.action,
      };
    case 'children': {
      const children = record.children.map(({ range, ...child }) => ({ ...child, ...rangeFields(range, encoding) }));
      return { token: record.token, ts, children };
    }
  }
}

/** Timestamps are strings everywhere: they have more digits than readers of JSON keep. */
const native: Shape = (record, options, nowMs) => {
  const { encoding = 'utf8' } = options;
  if (record.type !== 'change') {
    return { type: record.type, ...controlFields(record, encoding), deliveredAt: nowMs };
  }
  const { token, change } = record;
  const written = valueOf(change, options);
  const value = written && encodeValue(written, encoding);
  const old = change.previous && encodeValue(change.previous, encoding);
  return {
    type: 'change',
    token,
    ts: String(change.ts),
    seq: change.number,
    last: change.isLast,
    commitTs: change.commitTs?.toString(),
    op: operationOf(change),
    ...keyFields('key', change.key, encoding),
    ...(change.type === 'delete-range' ? keyFields('endKey', change.end, encoding) : {}),
    value: value?.field,
    encoding: value?.encoding,
    old: old?.field,
    oldEncoding: old?.encoding,
    existed: change.type === 'put' ? change.existed : undefined,
    expiresAt: change.expireAtMs,
    cause: causeOf(change),
    isInitial: change.isInitial === true ? true : undefined,
    deliveredAt: nowMs,
  };
};

/** The text key `/w==` and the byte FF differ only in their encoding, so a primary key needs it in every row. */
function rowKey(key: Uint8Array, options: FormatOptions): object {
  const fields = keyFields('key', key, options.encoding ?? 'utf8');
  return isStrict(options) ? { ...fields, keyEncoding: fields['keyEncoding'] ?? 'utf8' } : fields;
}

function debeziumChange(change: SinkChange, options: FormatOptions): object {
  const { format, encoding: wanted = 'utf8' } = options;
  // A schema gives the value one type, so it cannot be embedded as JSON.
  const encoding = format === 'debezium-schema' && wanted === 'json' ? 'utf8' : wanted;
  const key = rowKey(change.key, options);
  const row = (bytes: Uint8Array | undefined): object => {
    const value = bytes && encodeValue(bytes, encoding);
    return { ...key, value: value?.field ?? null, encoding: value?.encoding ?? null };
  };
  switch (change.type) {
    case 'put': {
      const written = change.existed === true || change.previous !== undefined ? 'u' : 'c';
      const op = change.isInitial === true ? 'r' : written;
      const hasBefore = change.previous !== undefined || (op === 'u' && isStrict(options));
      return {
        before: hasBefore ? row(change.previous) : null,
        after: { ...row(valueOf(change, options)), expires_at: change.expireAtMs },
        op,
      };
    }
    case 'delete':
      return { before: row(change.previous), after: null, op: 'd' };
    case 'delete-range': {
      // Debezium has no word for it, and as a truncation (`t`) it would make consumers delete every other key too.
      const content = JSON.stringify({ ...key, ...keyFields('endKey', change.end, encoding) });
      return { before: null, after: null, op: 'm', message: { prefix: 'deleteRange', content } };
    }
  }
}

const debezium: Shape = (record, options, nowMs) => {
  if (record.type !== 'change') {
    return native(record, options, nowMs);
  }
  const { token, change } = record;
  return {
    ...debeziumChange(change, options),
    ts_ms: nowMs,
    source: {
      version: options.version,
      connector: 'braid',
      name: options.stream,
      ts_ms: tsMs(change.ts),
      snapshot: String(change.isInitial === true),
      sequence: JSON.stringify([String(change.ts), String(change.number)]),
      cluster: options.cluster,
      region: Number.parseInt(token, 10),
      partition: token,
      commit_ts: String(change.ts),
      txn_commit_ts: change.commitTs?.toString(),
      cause: causeOf(change),
    },
  };
};

const debeziumSchema: Shape = (record, options, nowMs) => {
  const payload = debezium(record, options, nowMs);
  return record.type === 'change' ? { schema: ENVELOPE_SCHEMA, payload } : payload;
};

/** The same when a record comes again. Entries of a scan and the deletes of a range share a number, so their key counts. */
function identityOf(record: SinkRecord): string {
  if (record.type !== 'change') {
    const action = record.type === 'reset' ? `-${record.action}` : '';
    return `${'token' in record ? record.token : 'all'}/${record.ts}/${record.type}${action}`;
  }
  const { ts, number, key, isInitial, isOfRange } = record.change;
  const ofKey = isOfRange === true ? `d${toHex(key)}` : '';
  return `${record.token}/${ts}/${isInitial === true ? `r${toHex(key)}` : number}${ofKey}`;
}

const cloudevents: Shape = (record, options, nowMs) => ({
  specversion: '1.0',
  id: `${options.cluster}/${identityOf(record)}`,
  source: `/braid/${options.cluster}/${encodeURIComponent(options.stream)}`,
  type: `braid.${record.type}.v1`,
  // A subject may neither be empty nor hold control characters.
  subject: record.type === 'change' && record.change.key.length > 0 ? escapeKey(record.change.key) : undefined,
  time: new Date(tsMs(record.type === 'change' ? record.change.ts : record.ts)).toISOString(),
  datacontenttype: 'application/json',
  data: debezium(record, options, nowMs),
});

const SHAPES: Readonly<Record<Format, Shape>> = {
  native,
  debezium,
  'debezium-strict': debezium,
  'debezium-schema': debeziumSchema,
  cloudevents,
};

/** Without a line end. `nowMs` is the moment of delivery; `more` are fields to add. */
export function formatRecord(record: SinkRecord, options: FormatOptions, nowMs: number, more?: object): string {
  const shape = Object.assign(SHAPES[options.format ?? 'native'](record, options, nowMs), more);
  return options.encoding === 'json' ? jsonOf(shape) : JSON.stringify(shape);
}

/** The key of a Kafka record. Kafka Connect reads it with a converter too, so a strict format writes it as JSON. */
export function formatKey(key: Uint8Array, options: FormatOptions): Uint8Array {
  if (!isStrict(options)) {
    return key;
  }
  const payload = rowKey(key, options);
  return utf8(JSON.stringify(options.format === 'debezium-schema' ? { schema: KEY_SCHEMA, payload } : payload));
}

/** Why a strict format does not write a deleted range. */
export const rangeRefusal = ({ format }: FormatOptions): AppError =>
  new AppError('Sink', `the format ${format} has no record for a deleted range`, {
    hint: 'delete keys one by one, or use a group with --key-index; to add an index to a group, clear the receiver and run "braid group set" and "braid group reset --to initial"',
  });

/** What standard readers will not be able to read, or will get wrong. */
export function formatWarning(
  options: FormatOptions,
  { isKafka, expandsRanges }: { readonly isKafka: boolean; readonly expandsRanges: boolean },
): string | undefined {
  const hasOld = options.values === 'old+new';
  if (isStrict(options)) {
    return hasOld
      ? undefined
      : 'the "before" row of updates and deletes holds only the key, because previous values are not read; in Flink, declare a primary key and set table.exec.source.cdc-events-duplicate';
  }
  const rejected = [
    ...(hasOld ? [] : ['Flink rejects its updates, which have no "before" row']),
    ...(expandsRanges ? [] : ['Flink rejects its deleted ranges']),
    ...(isKafka ? ["Kafka Connect's JsonConverter rejects its record keys"] : []),
  ];
  return options.format === 'debezium' && rejected.length > 0
    ? `standard readers cannot read all of the format debezium: ${rejected.join('; ')}. For them, use --format debezium-strict, and --key-index in a group whose stream has deleted ranges`
    : undefined;
}
