/** What every kind of sink must do when its destination fails or has limits. */
import { describe, expect, test } from 'vitest';
import { AppError } from '../../src/base/app-error.ts';
import { KIB } from '../../src/base/units.ts';
import type { Sink, SinkRecord } from '../../src/taskgroup/sink.ts';
import type { SinkOptions } from '../../src/taskgroup/sinks/open.ts';
import { changeOf, keysIn, TS, unpreparedSink, WANTED } from '../support/sink-records.ts';

export type Fault = 'rate-limit' | 'full-disk' | 'permanent';

export interface Conditions {
  /** The destination refuses a request or a file above this size. */
  readonly bytesMax?: number;
  /** Decides the fate of each attempt to store a batch. Attempts are numbered from 0. */
  readonly faultAt?: (attempt: number) => Fault | undefined;
  /** The destination cannot be reached until `comeUp` is called. */
  readonly isDown?: boolean;
}

export interface Destination {
  /** The text that names the sink. */
  readonly text: string;
  readonly options?: Partial<SinkOptions>;
  comeUp(): Promise<void>;
  /** The keys of the records that it has stored, in their order and with repeats. */
  received(): Promise<readonly string[]>;
}

const OFFERS_MAX = 50;
const LIMIT_BYTES = 128 * KIB;

const keysOf = (count: number): string[] => Array.from({ length: count }, (_, i) => `key/${i}`);
const recordsOf = (keys: readonly string[], valueBytes: number): SinkRecord[] =>
  keys.map((key, number) => changeOf(key, 'x'.repeat(valueBytes), { number }));

/** Every kind of sink needs at least three batches for these. */
const BACKLOG_KEYS = keysOf(300);
const BACKLOG = recordsOf(BACKLOG_KEYS, 8 * KIB);
const WITH_OVERSIZED = [changeOf('a'), changeOf('big', 'x'.repeat(2 * LIMIT_BYTES), { number: 1 }), changeOf('c')];

/** Offers the records as a task does: after a temporary failure, it offers those that were not reported as safe. */
async function offer(sink: Sink, records: readonly SinkRecord[]): Promise<{ safe: number; error?: AppError }> {
  let safe = 0;
  for (let offers = 0; offers < OFFERS_MAX; offers++) {
    const from = safe;
    try {
      await sink.write(records.slice(from), WANTED, (count) => (safe = from + count));
      return { safe: records.length };
    } catch (error) {
      if (!(error instanceof AppError)) {
        throw error;
      }
      if (!error.retryable) {
        return { safe, error };
      }
    }
  }
  throw new Error(`only ${safe} records were safe after ${OFFERS_MAX} offers`);
}

/**
 * @param isPipe a pipe is open from the start, has no size limit, and cannot take back a line that a full disk has cut
 */
export function sinkContract(
  name: string,
  create: (conditions: Conditions) => Promise<Destination>,
  { isPipe = false }: { readonly isPipe?: boolean } = {},
): void {
  async function open(conditions: Conditions, more: Partial<SinkOptions> = {}) {
    const destination = await create(conditions);
    const warnings: string[] = [];
    const sink = await unpreparedSink(destination.text, {
      warn: (text) => warnings.push(text),
      ...more,
      ...destination.options,
    });
    return { destination, sink, warnings };
  }

  describe(`the sink contract: ${name}`, () => {
    test('partial success: exactly the stored records are reported as safe', async () => {
      const { destination, sink } = await open({ faultAt: (attempt) => (attempt === 1 ? 'permanent' : undefined) });
      const { safe } = await offer(sink, BACKLOG);
      expect(safe).toBeGreaterThan(0);
      expect(safe).toBeLessThan(BACKLOG.length);
      expect(await destination.received()).toEqual(BACKLOG_KEYS.slice(0, safe));
    });

    test('rate limit: every record arrives once', async () => {
      const { destination, sink } = await open({
        faultAt: (attempt) => (attempt % 2 === 1 ? 'rate-limit' : undefined),
      });
      expect(await offer(sink, BACKLOG)).toEqual({ safe: BACKLOG.length });
      expect(await destination.received()).toEqual(BACKLOG_KEYS);
    });

    test('oversized batch: it is split, and every record arrives once', async () => {
      const { destination, sink } = await open({ bytesMax: LIMIT_BYTES });
      const keys = keysOf(1_000);
      expect(await offer(sink, recordsOf(keys, 500))).toEqual({ safe: keys.length });
      expect(await destination.received()).toEqual(keys);
    });

    test('permanent failure: it is reported with a hint, and no policy skips the record', async () => {
      let attempts = 0;
      const faultAt = (): Fault => {
        attempts++;
        return 'permanent';
      };
      const { sink } = await open({ faultAt }, { onRefused: 'skip' });
      expect(await offer(sink, [changeOf('a')])).toMatchObject({ safe: 0, error: { hint: expect.any(String) } });
      expect(attempts).toBe(1);
    });

    const fullTwice = (attempt: number): Fault | undefined =>
      attempt === 1 || attempt === 2 ? 'full-disk' : undefined;

    if (isPipe) {
      test('oversized record: there is no limit', async () => {
        const { destination, sink } = await open({});
        await offer(sink, WITH_OVERSIZED);
        expect(await destination.received()).toEqual(['a', 'big', 'c']);
      });

      test('full disk: the task stops with the cause, after what was stored', async () => {
        const { destination, sink } = await open({ faultAt: fullTwice });
        const { safe, error } = await offer(sink, BACKLOG);
        expect(error?.message).toContain('no space left');
        expect(await destination.received()).toEqual(BACKLOG_KEYS.slice(0, safe));
      });

      test('unreachable at the start: it is always ready', async () => {
        await expect((await open({ isDown: true })).sink.prepare(WANTED)).resolves.toBeUndefined();
      });
      return;
    }

    test('oversized record: the task stops at it, names it, and can be told to skip it', async () => {
      const { destination, sink } = await open({ bytesMax: LIMIT_BYTES });
      const { safe, error } = await offer(sink, WITH_OVERSIZED);
      expect(safe).toBe(1);
      expect(error?.message).toMatch(
        new RegExp(`^the record of key big \\(revision ${TS}, 262,\\d{3} bytes\\) was refused`),
      );
      expect(error?.details['record']).toEqual({ key: 'big', revision: String(TS), sizeBytes: expect.any(Number) });
      const skipRecords = /--skip-records ([^\s;]+)/.exec(error?.hint ?? '')?.[1] ?? '';
      const again = await unpreparedSink(destination.text, { taskID: 'orders-2', skipRecords });
      const next = changeOf('bigger', 'x'.repeat(3 * LIMIT_BYTES), { number: 3 });
      expect(await offer(again, [...WITH_OVERSIZED.slice(safe), next])).toMatchObject({
        safe: 2,
        error: { hint: expect.stringContaining(`--skip-records ${TS}/1,${TS}/3`) },
      });
      expect(await destination.received()).toEqual(['a', 'c']);
    });

    test.each([
      ['skip', [], 'it was skipped'],
      ['dead-letter', ['big'], 'it was written to the dead-letter sink'],
    ] as const)('oversized record: the policy %s continues after it', async (onRefused, letters, outcome) => {
      let lines = '';
      const stdout = (text: string): Promise<void> => Promise.resolve(void (lines += text));
      const { destination, sink, warnings } = await open(
        { bytesMax: LIMIT_BYTES },
        { onRefused, deadLetter: 'stdout', stdout },
      );
      expect(await offer(sink, WITH_OVERSIZED)).toEqual({ safe: 3 });
      expect([await destination.received(), keysIn(lines)]).toEqual([['a', 'c'], letters]);
      expect(warnings).toEqual([expect.stringMatching(`^the record of key big .*; ${outcome}$`)]);
    });

    test('full disk: delivery resumes when there is space, and every record arrives once', async () => {
      const { destination, sink } = await open({ faultAt: fullTwice });
      expect(await offer(sink, BACKLOG)).toEqual({ safe: BACKLOG.length });
      expect(await destination.received()).toEqual(BACKLOG_KEYS);
    });

    test('unreachable at the start: it is not ready until the destination is', async () => {
      const { destination, sink } = await open({ isDown: true });
      await expect(sink.prepare(WANTED)).rejects.toMatchObject({ retryable: true });
      await destination.comeUp();
      await sink.prepare(WANTED);
      await offer(sink, [changeOf('a')]);
      expect(await destination.received()).toEqual(['a']);
    });
  });
}
