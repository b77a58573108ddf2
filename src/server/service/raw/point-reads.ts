/** Raw reads of the keys that a request names. */
import { EMPTY_BYTES } from '../../../base/bytes.ts';
import type { KvPair } from '../../../gen/kvrpcpb.ts';
import type { Handler } from './raw-call.ts';

export const getValue: Handler<'RawGet'> = ({ access }, { context, key, cf }, call, respond, fail) => {
  if (!access.refuse(context, cf, fail)) {
    access.get(context, call, [key], fail, (values) =>
      respond({ error: '', value: values[0]?.value ?? EMPTY_BYTES, notFound: values[0] === undefined }),
    );
  }
};

export const getTimeToLive: Handler<'RawGetKeyTTL'> = (
  { access, times },
  { context, key, cf },
  call,
  respond,
  fail,
) => {
  if (!access.refuse(context, cf, fail)) {
    access.get(context, call, [key], fail, ([found]) =>
      respond({ error: '', ttl: found === undefined ? 0 : times.secondsLeft(found), notFound: found === undefined }),
    );
  }
};

export const getValues: Handler<'RawBatchGet'> = ({ access }, { context, keys, cf }, call, respond, fail) => {
  if (!access.refuse(context, cf, fail)) {
    access.get(context, call, keys, fail, (values) => {
      const pairs = values.flatMap((found, i): KvPair[] =>
        found === undefined ? [] : [{ key: keys[i] as Uint8Array, value: found.value }],
      );
      respond({ pairs });
    });
  }
};
