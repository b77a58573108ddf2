/** A store that has just started cannot say which values ended while it was down, until it is told the time. */
import { beforeEach, describe, expect, test } from 'vitest';
import { fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import { sleep } from '../../../src/env/clock.ts';
import type { WriteReply } from '../../../src/gen/braid/data/v1/data.ts';
import type { Error as RegionError } from '../../../src/gen/errorpb.ts';
import type { KvPair } from '../../../src/gen/kvrpcpb.ts';
import { context, KvFixture } from './kv-fixture.ts';
import { arrival } from '../../support/call-options.ts';

interface Answer {
  readonly regionError?: RegionError | undefined;
}

let store: KvFixture;

beforeEach(async () => {
  store = await KvFixture.open({ isTold: false });
  const { clock } = store;
  await store.put('ended', 'v', clock.wallMs() - 5_000);
  await store.put('lives', 'v', clock.wallMs() + 60_000);
  await store.put('stays', 'v');
});

const head = { context: context(), cf: '' };
const keyOf = { ended: utf8('ended'), lives: utf8('lives'), stays: utf8('stays') };
const keysOf = (found: readonly Pick<KvPair, 'key'>[]): string[] => found.map(({ key }) => fromUtf8(key));
const getRaw = (key: Uint8Array) => store.ask('RawGet', { ...head, key });
const getData = (...keys: Uint8Array[]) =>
  store.clock.settle(
    new Promise<{ readonly entries: readonly Pick<KvPair, 'key'>[] } & Answer>((resolve) =>
      store.kv.run('BraidGet', { context: context(), keys }, arrival(store.kv), resolve),
    ),
  );
const putIfAbsent = (key: Uint8Array) => {
  const condition = { is: { $case: 'absent' as const, value: true } };
  const op = { key, value: utf8('new'), delete: false, ttlMs: 0, expireAtMs: 0, condition };
  return store.clock.settle(
    new Promise<WriteReply>((resolve) =>
      store.kv.run('BraidWrite', { context: context(), ops: [op] }, arrival(store.kv), resolve),
    ),
  );
};
const swap = (key: Uint8Array) =>
  store.ask('RawCompareAndSwap', {
    ...head,
    key,
    value: utf8('new'),
    previousNotExist: true,
    previousValue: utf8(''),
    ttl: 0,
    delete: false,
  });
const scan = (startKey: Uint8Array, endKey: Uint8Array) =>
  store.ask('RawScan', { ...head, startKey, endKey, limit: 100, reverse: false, keyOnly: false });

/** Everything that says whether a value is there. */
const QUESTIONS: Readonly<Record<string, (key: Uint8Array) => Promise<Answer>>> = {
  'raw get': getRaw,
  'raw time left': (key) => store.ask('RawGetKeyTTL', { ...head, key }),
  'raw batch get': (key) => store.ask('RawBatchGet', { ...head, keys: [key] }),
  'raw scan': (key) => scan(key, utf8('s')),
  'raw swap': swap,
  get: (key) => getData(key),
  'conditional write': putIfAbsent,
};

describe('a store that has just started', () => {
  test.each(Object.entries(QUESTIONS))('%s waits for the time where a value may have ended', async (_, ask) => {
    for (const key of [keyOf.ended, keyOf.lives]) {
      expect((await ask(key)).regionError?.serverIsBusy?.reason).toContain('cluster time');
    }
    store.tellTime();
    expect((await ask(keyOf.ended)).regionError).toBeUndefined();
  });

  test('shows what never ends, and knows what had ended when the newest entry was written', async () => {
    expect(await getRaw(keyOf.stays)).toMatchObject({ notFound: false, value: utf8('v') });
    expect(keysOf((await getData(keyOf.stays)).entries)).toEqual(['stays']);
    store.cluster.notePassed(store.clock.wallMs() - 1_000);
    expect(await getRaw(keyOf.ended)).toMatchObject({ notFound: true });
    expect((await getRaw(keyOf.lives)).regionError?.serverIsBusy).toBeDefined();
    store.tellTime();
    expect(keysOf((await scan(utf8('b'), utf8('y'))).kvs)).toEqual(['lives', 'stays']);
  });

  test('refuses values with a TTL for as long as nobody tells the time', async () => {
    store.cluster.notePassed(store.clock.wallMs() - 10_000);
    await store.clock.settle(sleep(store.clock, 30_000, 'test'));
    expect((await store.ask('RawGetKeyTTL', { ...head, key: keyOf.lives })).regionError?.serverIsBusy).toBeDefined();
    expect((await getData(keyOf.ended, keyOf.lives)).regionError?.serverIsBusy).toBeDefined();
  });
});
