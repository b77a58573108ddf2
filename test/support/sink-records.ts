/** Records for tests of sinks and formats, and sinks that end with their test. */
import { onTestFinished } from 'vitest';
import { EMPTY_BYTES, utf8 } from '../../src/base/bytes.ts';
import { realClock } from '../../src/env/real/real-clock.ts';
import type { Sink, SinkChange, SinkRecord } from '../../src/taskgroup/sink.ts';
import type { FormatOptions } from '../../src/taskgroup/sinks/format.ts';
import { openSink, type SinkOptions } from '../../src/taskgroup/sinks/open.ts';

export const TS: bigint = (1_700_000_000_000n << 18n) + 1n;
export const ORIGIN: FormatOptions = { stream: 'orders', cluster: '42', version: '1.2.3' };
export const WATERMARK: SinkRecord = { type: 'watermark', ts: TS };
export const WANTED: AbortSignal = new AbortController().signal;

export function changeOf(key: string, value = 'v', more: Partial<SinkChange> = {}): SinkRecord {
  const plain = { type: 'put', end: EMPTY_BYTES, expireAtMs: undefined, previous: undefined, isExpiry: false } as const;
  return {
    type: 'change',
    token: '7-4',
    change: { ...plain, ts: TS, number: 0, key: utf8(key), value: utf8(value), ...more },
  };
}

export const nameOf = (record: unknown): string =>
  (record as { key?: string }).key ?? (record as { type: string }).type;

/** The key of each JSON line, or the type of a control record. */
export const keysIn = (lines: string): string[] =>
  lines
    .split('\n')
    .filter((line) => line !== '')
    .map((line) => nameOf(JSON.parse(line)));

export async function unpreparedSink(text: string, more: Partial<SinkOptions> = {}): Promise<Required<Sink>> {
  const stdout = (): Promise<void> => Promise.reject(new Error('closed'));
  const sink = await openSink(text, {
    ...ORIGIN,
    clock: realClock(),
    taskID: 'orders-1',
    stdout,
    warn: () => {},
    ...more,
  });
  onTestFinished(() => sink.close());
  return sink;
}

export async function testSink(text: string, more: Partial<SinkOptions> = {}): Promise<Sink> {
  const sink = await unpreparedSink(text, more);
  await sink.prepare(WANTED);
  return sink;
}
