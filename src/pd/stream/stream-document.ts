/** Streams as documents. */
import { equalBytes, fromUtf8, prefixEnd } from '../../base/bytes.ts';
import { isEmptyRange } from '../../base/key-range.ts';
import { parseDurationMs } from '../../base/units.ts';
import { STREAM_GRACE_MS } from '../../meta/capture.ts';
import {
  fail,
  type Fields,
  fieldsOf,
  isAbsent,
  nameOf,
  type ParsedHead,
  partsOf,
  reading,
  wordOf,
} from '../documents/fields.ts';
import { isPlainText, keysOf, rangeShown } from '../documents/range-field.ts';
import type { Result } from '../schedule/verdict.ts';
import { formatValue } from '../settings.ts';
import { STREAM_VALUES, type Stream, type StreamSpec } from './stream.ts';

const DAY_MS = 86_400_000;
const PINNED_MS_DEFAULT: number = 7 * DAY_MS;
const RETENTION_MS_MAX: number = 100 * 365 * DAY_MS;

export interface StreamDocument {
  readonly kind: 'Stream';
  readonly stream: Stream;
}

export interface ParsedStream extends ParsedHead {
  readonly name: string;
  readonly spec: StreamSpec;
}

export const parseStreamDocument = (document: unknown): Result<ParsedStream> => reading(() => parse(document));

function parse(document: unknown): ParsedStream {
  const parts = partsOf(document, 'Stream', (name) => nameOf(name, 'metadata.name'));
  const written = fieldsOf(parts.spec, 'spec', ['prefix', 'range', 'values', 'retention', 'maxRetention']);
  const range = keysOf(written);
  if (isEmptyRange(range)) {
    fail('spec.range', 'is an empty range', 'write an end that sorts after the start');
  }
  const retentionMs = durationOf(written, 'retention', STREAM_GRACE_MS) ?? DAY_MS;
  const spec: StreamSpec = {
    range,
    values: wordOf(written['values'] ?? 'new', 'spec.values', STREAM_VALUES),
    retentionMs,
    retentionMaxMs: durationOf(written, 'maxRetention', retentionMs) ?? Math.max(retentionMs, PINNED_MS_DEFAULT),
  };
  return { ...parts, spec };
}

const durationShown = (ms: number): string => formatValue({ kind: 'duration' }, ms) as string;

function durationOf(spec: Fields, field: string, leastMs: number): number | undefined {
  const value = spec[field];
  if (isAbsent(value)) {
    return undefined;
  }
  const ms = typeof value === 'string' ? parseDurationMs(value) : undefined;
  if (ms === undefined || ms < leastMs || ms > RETENTION_MS_MAX) {
    fail(`spec.${field}`, `must be a duration from ${durationShown(leastMs)} to 100y`, 'write it like 90m, 24h or 7d');
  }
  return Math.round(ms);
}

export function streamSpecShown({ range, values, retentionMs, retentionMaxMs }: StreamSpec): Fields {
  const isPrefix = range.start.length > 0 && isPlainText(range.start) && equalBytes(prefixEnd(range.start), range.end);
  return {
    ...(isPrefix ? { prefix: fromUtf8(range.start) } : rangeShown(range)),
    values,
    retention: durationShown(retentionMs),
    maxRetention: durationShown(retentionMaxMs),
  };
}
