/** Requests of the batch stream that hot clients send, in the shapes of the generated code. */
import { EMPTY_BYTES } from '../../base/bytes.ts';
import type {
  RawBatchDeleteRequest,
  RawBatchGetRequest,
  RawBatchPutRequest,
  RawDeleteRequest,
  RawGetRequest,
  RawPutRequest,
  RawScanRequest,
} from '../../gen/kvrpcpb.ts';
import {
  readContext,
  readPair,
  S1,
  S2,
  S3,
  S4,
  S5,
  S6,
  S7,
  sizeOfKeys,
  sizeOfPairs,
  V3,
  V4,
  V5,
  V6,
  writeContext,
  writeKeys,
  writePacked,
  writePairs,
} from './parts.ts';
import { type PartCodec, unsized } from './part-codec.ts';
import type { WireReader } from '../wire-reader.ts';

/** Elements of a packed field, saturated. */
function readPackedSaturated(r: WireReader, into: number[]): void {
  for (const end = r.sectionEnd(); r.isBefore(end);) {
    into.push(r.uint64Saturated());
  }
}

export const rawGetRequest: PartCodec<RawGetRequest> = {
  read: (r) => {
    const m: RawGetRequest = { context: undefined, key: EMPTY_BYTES, cf: '' };
    for (const end = r.sectionEnd(); r.isBefore(end);) {
      const tag = r.tag();
      if (tag === S1) {
        m.context = readContext(r);
      } else if (tag === S2) {
        m.key = r.bytes();
      } else if (tag === S3) {
        m.cf = r.string();
      } else {
        r.skip(tag);
      }
    }
    return m;
  },
  write: (w, m) => {
    w.optionalString(S3, m.cf);
    w.optionalBytes(S2, m.key);
    writeContext(w, m.context);
  },
  sizeOf: ({ key }) => key.length,
};

export const rawBatchGetRequest: PartCodec<RawBatchGetRequest> = {
  read: (r) => {
    const m: RawBatchGetRequest = { context: undefined, keys: [], cf: '' };
    for (const end = r.sectionEnd(); r.isBefore(end);) {
      const tag = r.tag();
      if (tag === S1) {
        m.context = readContext(r);
      } else if (tag === S2) {
        m.keys.push(r.bytes());
      } else if (tag === S3) {
        m.cf = r.string();
      } else {
        r.skip(tag);
      }
    }
    return m;
  },
  write: (w, m) => {
    w.optionalString(S3, m.cf);
    writeKeys(w, m.keys);
    writeContext(w, m.context);
  },
  sizeOf: ({ keys }) => sizeOfKeys(keys),
};

export const rawPutRequest: PartCodec<RawPutRequest> = {
  read: (r) => {
    const m: RawPutRequest = {
      context: undefined,
      key: EMPTY_BYTES,
      value: EMPTY_BYTES,
      cf: '',
      ttl: 0,
      forCas: false,
    };
    for (const end = r.sectionEnd(); r.isBefore(end);) {
      const tag = r.tag();
      if (tag === S1) {
        m.context = readContext(r);
      } else if (tag === S2) {
        m.key = r.bytes();
      } else if (tag === S3) {
        m.value = r.bytes();
      } else if (tag === S4) {
        m.cf = r.string();
      } else if (tag === V5) {
        m.ttl = r.uint64Saturated();
      } else if (tag === V6) {
        m.forCas = r.bool();
      } else {
        r.skip(tag);
      }
    }
    return m;
  },
  write: (w, m) => {
    w.optionalBool(V6, m.forCas);
    w.optionalNumber(V5, m.ttl);
    w.optionalString(S4, m.cf);
    w.optionalBytes(S3, m.value);
    w.optionalBytes(S2, m.key);
    writeContext(w, m.context);
  },
  sizeOf: ({ key, value }) => key.length + value.length,
};

export const rawBatchPutRequest: PartCodec<RawBatchPutRequest> = {
  read: (r) => {
    const m: RawBatchPutRequest = { context: undefined, pairs: [], cf: '', ttl: 0, forCas: false, ttls: [] };
    for (const end = r.sectionEnd(); r.isBefore(end);) {
      const tag = r.tag();
      if (tag === S1) {
        m.context = readContext(r);
      } else if (tag === S2) {
        m.pairs.push(readPair(r));
      } else if (tag === S3) {
        m.cf = r.string();
      } else if (tag === V4) {
        m.ttl = r.uint64Saturated();
      } else if (tag === V5) {
        m.forCas = r.bool();
      } else if (tag === S6) {
        readPackedSaturated(r, m.ttls);
      } else if (tag === V6) {
        m.ttls.push(r.uint64Saturated());
      } else {
        r.skip(tag);
      }
    }
    return m;
  },
  write: (w, m) => {
    writePacked(w, S6, m.ttls);
    w.optionalBool(V5, m.forCas);
    w.optionalNumber(V4, m.ttl);
    w.optionalString(S3, m.cf);
    writePairs(w, m.pairs);
    writeContext(w, m.context);
  },
  sizeOf: ({ pairs }) => sizeOfPairs(pairs),
};

export const rawDeleteRequest: PartCodec<RawDeleteRequest> = {
  read: (r) => {
    const m: RawDeleteRequest = { context: undefined, key: EMPTY_BYTES, cf: '', forCas: false };
    for (const end = r.sectionEnd(); r.isBefore(end);) {
      const tag = r.tag();
      if (tag === S1) {
        m.context = readContext(r);
      } else if (tag === S2) {
        m.key = r.bytes();
      } else if (tag === S3) {
        m.cf = r.string();
      } else if (tag === V4) {
        m.forCas = r.bool();
      } else {
        r.skip(tag);
      }
    }
    return m;
  },
  write: (w, m) => {
    w.optionalBool(V4, m.forCas);
    w.optionalString(S3, m.cf);
    w.optionalBytes(S2, m.key);
    writeContext(w, m.context);
  },
  sizeOf: ({ key }) => key.length,
};

export const rawBatchDeleteRequest: PartCodec<RawBatchDeleteRequest> = {
  read: (r) => {
    const m: RawBatchDeleteRequest = { context: undefined, keys: [], cf: '', forCas: false };
    for (const end = r.sectionEnd(); r.isBefore(end);) {
      const tag = r.tag();
      if (tag === S1) {
        m.context = readContext(r);
      } else if (tag === S2) {
        m.keys.push(r.bytes());
      } else if (tag === S3) {
        m.cf = r.string();
      } else if (tag === V4) {
        m.forCas = r.bool();
      } else {
        r.skip(tag);
      }
    }
    return m;
  },
  write: (w, m) => {
    w.optionalBool(V4, m.forCas);
    w.optionalString(S3, m.cf);
    writeKeys(w, m.keys);
    writeContext(w, m.context);
  },
  sizeOf: ({ keys }) => sizeOfKeys(keys),
};

export const rawScanRequest: PartCodec<RawScanRequest> = {
  read: (r) => {
    const m: RawScanRequest = {
      context: undefined,
      startKey: EMPTY_BYTES,
      limit: 0,
      keyOnly: false,
      cf: '',
      reverse: false,
      endKey: EMPTY_BYTES,
    };
    for (const end = r.sectionEnd(); r.isBefore(end);) {
      const tag = r.tag();
      if (tag === S1) {
        m.context = readContext(r);
      } else if (tag === S2) {
        m.startKey = r.bytes();
      } else if (tag === V3) {
        m.limit = r.uint32();
      } else if (tag === V4) {
        m.keyOnly = r.bool();
      } else if (tag === S5) {
        m.cf = r.string();
      } else if (tag === V6) {
        m.reverse = r.bool();
      } else if (tag === S7) {
        m.endKey = r.bytes();
      } else {
        r.skip(tag);
      }
    }
    return m;
  },
  write: (w, m) => {
    w.optionalBytes(S7, m.endKey);
    w.optionalBool(V6, m.reverse);
    w.optionalString(S5, m.cf);
    w.optionalBool(V4, m.keyOnly);
    w.optionalNumber(V3, m.limit);
    w.optionalBytes(S2, m.startKey);
    writeContext(w, m.context);
  },
  sizeOf: unsized,
};
