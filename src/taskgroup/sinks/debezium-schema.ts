/** The schemas of Debezium records, in the notation of Kafka Connect's JsonConverter. */

const field = (name: string, type: string, optional = false): object => ({ field: name, type, optional });
const struct = (name: string, fields: readonly object[]): object => ({ type: 'struct', name, fields, optional: false });

const KEY_FIELDS = [field('key', 'string'), field('keyEncoding', 'string')];

const ROW = struct('braid.Value', [
  ...KEY_FIELDS,
  field('value', 'string', true),
  field('encoding', 'string', true),
  field('expires_at', 'int64', true),
]);

const SOURCE = struct('braid.Source', [
  ...['version', 'connector', 'name', 'snapshot', 'sequence', 'cluster', 'partition', 'commit_ts', 'cause'].map(
    (name) => field(name, 'string'),
  ),
  field('ts_ms', 'int64'),
  field('region', 'int64'),
  field('txn_commit_ts', 'string', true),
]);

export const KEY_SCHEMA: object = struct('braid.Key', KEY_FIELDS);

/** Debezium's transformations recognize a change by a schema name that ends with `.Envelope`. */
export const ENVELOPE_SCHEMA: object = struct('braid.Envelope', [
  { ...ROW, field: 'before', optional: true },
  { ...ROW, field: 'after', optional: true },
  field('op', 'string'),
  field('ts_ms', 'int64'),
  { ...SOURCE, field: 'source' },
]);
