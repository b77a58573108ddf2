/** The envelope in which the SDK's transactional calls travel in the batch stream. `codec/txn-wire` reads and writes its content. */
import { EMPTY_BYTES } from '../../base/bytes.ts';
import type { Call, Reply } from '../../gen/braid/txn/v1/txn.ts';
import type { PartCodec } from './part-codec.ts';
import { readContext, readRegionError, S1, S2, S3, writeContext, writeRegionError } from './parts.ts';

export const braidTxnCall: PartCodec<Call> = {
  read: (r) => {
    const m: Call = { context: undefined, request: EMPTY_BYTES };
    for (const end = r.sectionEnd(); r.isBefore(end);) {
      const tag = r.tag();
      if (tag === S1) {
        m.context = readContext(r);
      } else if (tag === S2) {
        m.request = r.bytes();
      } else {
        r.skip(tag);
      }
    }
    return m;
  },
  write: (w, m) => {
    w.optionalBytes(S2, m.request);
    writeContext(w, m.context);
  },
  sizeOf: ({ request }) => request.length,
};

export const braidTxnReply: PartCodec<Reply> = {
  read: (r) => {
    const m: Reply = { regionError: undefined, error: '', response: EMPTY_BYTES };
    for (const end = r.sectionEnd(); r.isBefore(end);) {
      const tag = r.tag();
      if (tag === S3) {
        m.response = r.bytes();
      } else if (tag === S1) {
        m.regionError = readRegionError(r);
      } else if (tag === S2) {
        m.error = r.string();
      } else {
        r.skip(tag);
      }
    }
    return m;
  },
  write: (w, m) => {
    w.optionalBytes(S3, m.response);
    w.optionalString(S2, m.error);
    writeRegionError(w, m.regionError);
  },
  sizeOf: ({ response }) => response.length,
};
