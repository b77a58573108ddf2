/** Streams in the placement service: their documents and records, and how long pins keep changes. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { decodeCommand, encodeCommand } from '../../../src/pd/state/command-record.ts';
import { decodeStreams, encodeStreams } from '../../../src/pd/state/stream-record.ts';
import { streamSpecShown } from '../../../src/pd/stream/stream-document.ts';
import { planPin, planStreams, type StreamsPlan } from '../../../src/pd/stream/stream-plan.ts';
import {
  changeStreams,
  NO_STREAMS,
  orderOf,
  type Stream,
  type StreamChange,
  type StreamSet,
} from '../../../src/pd/stream/stream.ts';

const HOUR_MS = 3_600_000;

const plan = (streams: StreamSet, spec: unknown): StreamsPlan =>
  planStreams({ streams, wallMs: 1 }, [{ kind: 'Stream', metadata: { name: 's' }, spec }]);

test('a spec is refused, or comes back from the log, the disk and an export as it was', async () => {
  const mostly = (...good: readonly unknown[]) =>
    fc.oneof({ weight: 5, arbitrary: fc.constantFrom(...good) }, { weight: 1, arbitrary: fc.jsonValue() });
  const specs = fc.record(
    {
      prefix: mostly('', 'order/', 'ü', '\0', null),
      range: mostly({ start: 'a' }, { start: 'ff', encoding: 'hex' }, { start: 'b', end: 'a' }, null),
      values: mostly('keys', 'old+new'),
      retention: mostly('30001ms', '1.5h', '100y'),
      maxRetention: mostly('9d'),
    },
    { requiredKeys: [] },
  );
  await fc.assert(
    fc.property(specs, (spec) => {
      const { results, changes } = plan(NO_STREAMS, spec);
      expect(results[0]?.outcome).toBe(changes.streams === undefined ? 'refused' : 'created');
      const logged = decodeCommand(encodeCommand({ type: 'change-documents', ...changes })) as typeof changes;
      if (changes.streams !== undefined) {
        const saved = decodeStreams(encodeStreams(changeStreams(NO_STREAMS, logged.streams as StreamChange)));
        expect(
          [spec, streamSpecShown(saved.all[0] as Stream)].map((again) => plan(saved, again).results[0]?.outcome),
        ).toEqual(['unchanged', 'unchanged']);
      }
    }),
    { numRuns: 300 },
  );
});

test('the oldest pin counts, up to the limit of the stream and for a day', () => {
  let streams = changeStreams(
    NO_STREAMS,
    plan(NO_STREAMS, { retention: '1h', maxRetention: '10h' }).changes.streams as StreamChange,
  );
  const pin = (holder: string, fromMs: number | undefined): void => {
    const planned = planPin(streams, { stream: 's', holder, fromMs }, 100 * HOUR_MS);
    streams = planned.type === 'ok' ? changeStreams(streams, planned.value) : NO_STREAMS;
  };
  const keptHours = (atHour: number): number => orderOf(streams.all[0] as Stream, atHour * HOUR_MS).keepsMs / HOUR_MS;
  pin('behind', 95 * HOUR_MS);
  pin('healthy', 100 * HOUR_MS);
  expect([100, 103, 123, 124].map(keptHours)).toEqual([5, 8, 10, 1]);
  pin('behind', undefined);
  expect([100, 103].map(keptHours)).toEqual([1, 3]);
});

test.each([
  [{ prefix: null }, ['spec.prefix']],
  [{ prefix: '' }, ['spec.prefix']],
  [{ range: null }, ['spec.range']],
  [{ range: { start: 'a', end: null } }, ['spec.range.end']],
  [{ range: { start: 'a', end: '' } }, ['spec.range.end']],
  [{ range: { start: '61', end: '', encoding: 'hex' } }, []],
  [{ prefix: 'a' }, []],
  [{}, []],
])('the spec %j is refused for the empty fields %j', (spec, fields) => {
  const { refusal } = plan(NO_STREAMS, spec).results[0] ?? {};
  expect(refusal?.message.match(/spec\S+(?= is empty)/g) ?? []).toEqual(fields);
});
