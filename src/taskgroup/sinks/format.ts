/** A record as one line of JSON: braid's own, Debezium's envelope, or that inside a CloudEvent. */
import { escapeKey, toHex } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { tsMs } from '../../meta/timestamp.ts';
import type { SinkChange, SinkRecord } from '../sink.ts';
import { encodeValue, jsonOf, keyFields } from './encoding.ts';
import type { Encoding, Format } from './format-names.ts';

export interface FormatOptions {
  /** Default `native`. */
  readonly format?: Format | undefined;
  /** Default `utf8`. */
  readonly encoding?: Encoding | undefined;
  readonly stream: string;
  /** The id of the cluster. */
  readonly cluster: string;
  /** The version of braid. */
  readonly version: string;
}

type Shape = (record: SinkRecord, options: FormatOptions, nowMs: number) => object;

export const operationOf = ({ type }: SinkChange): string => (type === 'delete-range' ? 'deleteRange' : type);

const causeOf = ({ isExpiry }: SinkChange): string => (isExpiry ? 'ttl' : 'client');

const rangeFields = ({ start, end }: KeyRange, encoding: Encoding): object => ({
  ...keyFields('key', start, encoding),
  ...keyFields('endKey', end, encoding),
});

function controlFields(record: Exclude<SinkRecord, { readonly type: 'change' }>, encoding: Encoding): object {
  const ts = String(record.ts);
  switch (record.type) {
    case 'watermark':
      return { ts };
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
const native: Shape = (record, { encoding = 'utf8' }, nowMs) => {
  if (record.type !== 'change') {
    return { type: record.type, ...controlFields(record, encoding), deliveredAt: nowMs };
  }
  const { token, change } = record;
  const value = change.type === 'put' ? encodeValue(change.value, encoding) : undefined;
  const old = change.previous && encodeValue(change.previous, encoding);
  return {
    type: 'change',
    token,
    ts: String(change.ts),
    seq: change.number,
    last: change.isLast,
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

function debeziumChange(change: SinkChange, encoding: Encoding): object {
  const key = keyFields('key', change.key, encoding);
  const row = (bytes: Uint8Array | undefined): object => {
    const value = bytes && encodeValue(bytes, encoding);
    return { ...key, value: value?.field ?? null, encoding: value?.encoding ?? null };
  };
  switch (change.type) {
    case 'put': {
      const before = change.previous === undefined ? null : row(change.previous);
      const written = change.existed === true || before !== null ? 'u' : 'c';
      return {
        before,
        after: { ...row(change.value), expires_at: change.expireAtMs },
        op: change.isInitial === true ? 'r' : written,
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
    ...debeziumChange(change, options.encoding ?? 'utf8'),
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
      cause: causeOf(change),
    },
  };
};

/** The same when a record comes again. Entries of a scan have no number within their commit, so their key stands in. */
function identityOf(record: SinkRecord): string {
  if (record.type !== 'change') {
    const action = record.type === 'reset' ? `-${record.action}` : '';
    return `${'token' in record ? record.token : 'all'}/${record.ts}/${record.type}${action}`;
  }
  const { ts, number, key, isInitial } = record.change;
  return `${record.token}/${ts}/${isInitial === true ? `r${toHex(key)}` : number}`;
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

const SHAPES: Readonly<Record<Format, Shape>> = { native, debezium, cloudevents };

/** Without a line end. `nowMs` is the moment of delivery; `more` are fields to add. */
export function formatRecord(record: SinkRecord, options: FormatOptions, nowMs: number, more?: object): string {
  const shape = Object.assign(SHAPES[options.format ?? 'native'](record, options, nowMs), more);
  return options.encoding === 'json' ? jsonOf(shape) : JSON.stringify(shape);
}
