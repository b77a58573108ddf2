/** The output of `etcdctl get -w json` and of `consul kv export`. Values are base64, as are etcd's keys, and an empty value may be absent. */
import { InputFileError } from '../failure.ts';
import { formatNumberOf } from '../text-form.ts';
import { DumpedRowMapper, type DumpedRowOptions } from './dumped-row.ts';
import { JsonValuesReader } from './json-reader.ts';
import { LINE_END_TEXT, type LineEnd, type SourceLine } from './line-reader.ts';
import type { MappedRow } from './row-mapper.ts';
import { type SourceRecord, rejected, tooLong } from './source-record.ts';

export type DumpFormat = 'etcd' | 'consul';

const FIELDS: Readonly<Record<DumpFormat, readonly string[]>> = {
  etcd: ['key', 'value', 'create_revision', 'mod_revision', 'version', 'lease'],
  consul: ['key', 'value', 'flags', 'namespace', 'partition'],
};

/** Consul's HTTP API has other fields than its export. Other tools print them with plain values, so they are never recognized automatically. */
const CONSUL_API_FIELDS = [
  'Key',
  'Value',
  'Flags',
  'Namespace',
  'Partition',
  'Session',
  'LockIndex',
  'CreateIndex',
  'ModifyIndex',
] as const;

const unknownField = (known: readonly string[], object: object): string | undefined =>
  Object.keys(object).find((name) => !known.includes(name));

const ETCD_START = /^\s*\{\s*("(count|more)"\s*:\s*\w+\s*,\s*)*/;
const ETCD_PART = /^("header"\s*:\s*\{[^}]*"cluster_id"|"kvs"\s*:\s*\[\s*\{[^}]*"create_revision")/;

/** A formatter may have changed the order of the fields. */
export const startsLikeEtcd = (head: string): boolean =>
  ETCD_START.test(head) && ETCD_PART.test(head.replace(ETCD_START, ''));

/** Other files can have fields with these names, so each of the first objects must also have a base64 value. */
export function areConsulEntries(records: readonly SourceRecord[]): boolean {
  const objects = records.flatMap((record) => (record.type === 'object' ? [record.object] : []));
  const isEntry = (object: Readonly<Record<string, unknown>>): boolean => {
    const value = object['value'] ?? '';
    return (
      unknownField(FIELDS.consul, object) === undefined &&
      typeof object['key'] === 'string' &&
      typeof object['flags'] === 'number' &&
      typeof value === 'string' &&
      value.length % 4 === 0 &&
      /^[A-Za-z0-9+/]*={0,2}$/.test(value)
    );
  };
  return objects.length > 0 && objects.every(isEntry);
}

/** etcdctl prints everything in one line, which could exceed any limit. None of its strings can contain a brace. */
export async function* withLinePerObject(
  content: AsyncIterable<string>,
  lineEnd: LineEnd,
): AsyncGenerator<string, void, undefined> {
  for await (const part of content) {
    yield part.replaceAll('}', `}${LINE_END_TEXT[lineEnd]}`);
  }
}

/** Reads the array `kvs` of each response in the file. The number of an entry takes the place of its line. */
export class EtcdReader {
  readonly #valueCharsMax: number;
  /** Defined within an array. */
  #inner: JsonValuesReader | undefined;
  /** The latest text outside the arrays. */
  #outside = '';
  #hasHeader = false;
  #entries = 0;

  constructor(valueCharsMax: number) {
    this.#valueCharsMax = valueCharsMax;
  }

  *blocks(lines: readonly SourceLine[]): Generator<SourceRecord[], void, undefined> {
    yield lines.flatMap((line) => (line.type === 'too-long' ? [tooLong(++this.#entries)] : this.#take(line.text)));
  }

  lastBlocks(): SourceRecord[][] {
    if (!this.#hasHeader) {
      throw new InputFileError(
        'the file is not the JSON output of etcdctl',
        "create it with etcdctl get --prefix '' -w json",
      );
    }
    if (this.#inner !== undefined || !/[}\]][^{]*\}\s*$/.test(this.#outside)) {
      throw new InputFileError('the output of etcdctl is truncated', 'create or copy the file again');
    }
    return [];
  }

  #take(line: string): SourceRecord[] {
    const records: SourceRecord[] = [];
    for (let rest = line; rest !== '';) {
      const inner = this.#inner;
      const end = rest.indexOf(inner === undefined ? '[' : ']') + 1 || rest.length;
      const text = rest.substring(0, end);
      rest = rest.substring(end);
      if (inner === undefined) {
        this.#takeOutside(text);
        continue;
      }
      for (const record of [...inner.blocks([{ type: 'line', line: this.#entries + 1, text }])].flat()) {
        this.#entries++;
        records.push(record);
      }
      if (text.endsWith(']')) {
        this.#inner = undefined;
        this.#outside = ']';
      }
    }
    return records;
  }

  #takeOutside(text: string): void {
    const outside = this.#outside + text.trim();
    this.#outside = outside.substring(outside.length - OUTSIDE_CHARS_MAX);
    this.#hasHeader ||= /"header"\s*:\s*\{/.test(outside);
    if (/"more"\s*:\s*true/.test(outside)) {
      throw new InputFileError(
        'the dump has only some of the keys: it says "more": true',
        'create it again with etcdctl get, without --limit',
      );
    }
    if (/"kvs"\s*:\s*\[$/.test(this.#outside)) {
      this.#inner = new JsonValuesReader(true, this.#valueCharsMax);
      this.#inner.blocks([{ type: 'line', line: 1, text: '[' }]).next();
    }
  }
}

const OUTSIDE_CHARS_MAX = 1_000;

/** Maps the entries of a dump to rows, and counts what braid cannot keep of them. */
export class ForeignDumpMapper {
  readonly repeatedHeaders = 0;
  readonly #format: DumpFormat;
  readonly #rows: DumpedRowMapper;
  /** The number of entries that have flags of Consul. */
  #flagged = 0;

  constructor(format: DumpFormat, options: Omit<DumpedRowOptions, 'keyFormat'>) {
    this.#format = format;
    this.#rows = new DumpedRowMapper({
      ...options,
      isKeyFormatFixed: true,
      keyFormat: format === 'etcd' ? 'base64' : 'utf8',
    });
  }

  get remark(): string | undefined {
    return this.#flagged === 0 ? undefined : `the flags of ${formatNumberOf(this.#flagged, 'key')} are not imported`;
  }

  map(record: SourceRecord): MappedRow | undefined {
    if (record.type !== 'object') {
      return this.#rows.map(record);
    }
    const { line, object } = record;
    const isApi = this.#format === 'consul' && 'Key' in object;
    const fields = isApi ? CONSUL_API_FIELDS : FIELDS[this.#format];
    const [keyField, valueField] = isApi ? CONSUL_API_FIELDS : (['key', 'value'] as const);
    const unknown = unknownField(fields, object);
    if (unknown !== undefined) {
      const reason = `the field ${JSON.stringify(unknown)} is not part of the ${this.#format} format`;
      return rejected(line, 'NotARow', reason);
    }
    if (Number(object['lease'] ?? 0) !== 0 || (object['Session'] ?? '') !== '') {
      const key = JSON.stringify(isApi ? object['Key'] : Buffer.from(String(object['key']), 'base64').toString());
      const reason = `${key} has a ${isApi ? 'session' : 'lease'} and would never expire; let its owner write it again`;
      return rejected(line, 'LeasedKey', reason);
    }
    this.#flagged += Number(object['flags'] ?? object['Flags'] ?? 0) === 0 ? 0 : 1;
    // The reader drops nested values of long rows, so only the text tells null from them.
    const value = (record.texts.get(valueField) ?? 'null') === 'null' ? '' : object[valueField];
    return this.#rows.map({ ...record, object: { key: object[keyField], value, encoding: 'base64' } });
  }
}
