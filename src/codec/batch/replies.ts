/** Replies of the batch stream that hot clients get, in the shapes of the generated code. */
import { EMPTY_BYTES } from '../../base/bytes.ts';
import type { Error as WireRegionError } from '../../gen/errorpb.ts';
import type {
  KvPair,
  RawBatchGetResponse,
  RawGetResponse,
  RawPutResponse,
  RawScanResponse,
} from '../../gen/kvrpcpb.ts';
import type { WireReader } from '../wire-reader.ts';
import { type PartCodec, unsized } from './part-codec.ts';
import { readPair, readRegionError, S1, S2, S3, sizeOfPairs, V4, writePairs, writeRegionError } from './parts.ts';

export const rawGetReply: PartCodec<RawGetResponse> = {
  read: (r) => {
    const m: RawGetResponse = { regionError: undefined, error: '', value: EMPTY_BYTES, notFound: false };
    for (const end = r.sectionEnd(); r.isBefore(end);) {
      const tag = r.tag();
      if (tag === S3) {
        m.value = r.bytes();
      } else if (tag === V4) {
        m.notFound = r.bool();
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
    w.optionalBool(V4, m.notFound);
    w.optionalBytes(S3, m.value);
    w.optionalString(S2, m.error);
    writeRegionError(w, m.regionError);
  },
  sizeOf: ({ value }) => value.length,
};

/** The common form of all writes. */
export const writeReply: PartCodec<RawPutResponse> = {
  read: (r) => {
    const m: RawPutResponse = { regionError: undefined, error: '' };
    for (const end = r.sectionEnd(); r.isBefore(end);) {
      const tag = r.tag();
      if (tag === S1) {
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
    w.optionalString(S2, m.error);
    writeRegionError(w, m.regionError);
  },
  sizeOf: unsized,
};

export const pairsReply: PartCodec<RawBatchGetResponse> = {
  read: (r) => {
    const pairs: KvPair[] = [];
    const regionError = readPairs(r, pairs);
    return { regionError, pairs };
  },
  write: (w, m) => {
    writePairs(w, m.pairs);
    writeRegionError(w, m.regionError);
  },
  sizeOf: ({ pairs }) => sizeOfPairs(pairs),
};

/** Of scans; only the name of the list differs. */
export const kvsReply: PartCodec<RawScanResponse> = {
  read: (r) => {
    const kvs: KvPair[] = [];
    const regionError = readPairs(r, kvs);
    return { regionError, kvs };
  },
  write: (w, m) => {
    writePairs(w, m.kvs);
    writeRegionError(w, m.regionError);
  },
  sizeOf: ({ kvs }) => sizeOfPairs(kvs),
};

function readPairs(r: WireReader, pairs: KvPair[]): WireRegionError | undefined {
  let regionError: WireRegionError | undefined;
  for (const end = r.sectionEnd(); r.isBefore(end);) {
    const tag = r.tag();
    if (tag === S2) {
      pairs.push(readPair(r));
    } else if (tag === S1) {
      regionError = readRegionError(r);
    } else {
      r.skip(tag);
    }
  }
  return regionError;
}
