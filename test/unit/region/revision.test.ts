/** The type checker runs the first test: it fails if one of the marked lines compiles. */
import { expect, test } from 'vitest';
import { encodeDataValue } from '../../../src/codec/data-value.ts';
import { encodeOutcome } from '../../../src/codec/txn-records.ts';
import type { ValueAt } from '../../../src/codec/txn-request.ts';
import { asRevision, NO_REVISION, nextRevision, revisionAfter } from '../../../src/meta/revision.ts';
import { laterTs, tsAt } from '../../../src/meta/timestamp.ts';

test('the compiler refuses to mix a revision and a timestamp, although both are bigints at run time', () => {
  const mix = ({ value, revision, commitTs }: ValueAt): void => {
    // @ts-expect-error They have no order.
    expect(revision < commitTs).toBe(false);
    // @ts-expect-error They cannot be equal.
    expect(revision === commitTs).toBe(true);
    // @ts-expect-error They have no difference.
    expect(commitTs - revision).toBe(0n);
    // @ts-expect-error Functions of timestamps take no revision.
    laterTs(commitTs, revision);
    // @ts-expect-error A transaction does not commit at a revision.
    encodeOutcome(revision);
    // @ts-expect-error A timestamp is not stored as a revision.
    encodeDataValue(value, 0, commitTs);
  };
  mix({ value: new Uint8Array(0), expireAtMs: 0, revision: asRevision(7n), commitTs: 7n });
});

test('revisions begin with the first entry that has a time, and increase when the clock goes back', () => {
  expect([nextRevision(NO_REVISION, undefined), revisionAfter(NO_REVISION), nextRevision(NO_REVISION, 0)]).toEqual([
    0n,
    0n,
    1n,
  ]);
  const first = nextRevision(NO_REVISION, 5);
  expect([first, nextRevision(first, 4), revisionAfter(first)]).toEqual([tsAt(5), tsAt(5) + 1n, tsAt(5) + 1n]);
});
