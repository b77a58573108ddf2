/** Raw reads of the keys that a request names. */
import { EMPTY_BYTES } from '../../../base/bytes.ts';
import type { KvPair } from '../../../gen/kvrpcpb.ts';
import { SPLIT_READ_BYTES } from '../../callers/client.ts';
import type { Handler } from '../call.ts';

export const getValue: Handler<'RawGet'> = ({ access }, { context, key }, call, respond, fail) => {
  access.get(context, call, [key], fail, (values) =>
    respond({ error: '', value: values[0]?.value ?? EMPTY_BYTES, notFound: values[0] === undefined }),
  );
};

/** Returns 0 for a value that never expires. An expiry time in whole seconds may have been rounded up, so its rest is rounded down. */
function secondsLeft(expireAtMs: number, nowMs: number): number {
  const seconds = (expireAtMs - nowMs) / 1000;
  return expireAtMs === 0 ? 0 : Math.max(1, expireAtMs % 1000 === 0 ? Math.floor(seconds) : Math.round(seconds));
}

export const getTimeToLive: Handler<'RawGetKeyTTL'> = ({ access }, { context, key }, call, respond, fail) => {
  access.get(context, call, [key], fail, ([found]) =>
    respond({
      error: '',
      ttl: found === undefined ? 0 : secondsLeft(found.expireAtMs, access.passedMs()),
      notFound: found === undefined,
    }),
  );
};

export const getValues: Handler<'RawBatchGet'> = ({ access }, { context, keys }, call, respond, fail) => {
  if (call.client.splitsReads) {
    call.readBytesMax = SPLIT_READ_BYTES;
  }
  access.get(context, call, keys, fail, (values) => {
    const pairs = values.flatMap((found, i): KvPair[] =>
      found === undefined ? [] : [{ key: keys[i] as Uint8Array, value: found.value }],
    );
    respond({ pairs });
  });
};
