/**
 * The encoding that TiKV's transactional clients apply to every key that they send to PD, and expect of every region boundary.
 * A key is cut into groups of 8 bytes, and the last group is padded with zeros. Each group is followed by 255 minus the number of
 * its padding bytes. The encoding keeps the order of keys. braid stores plain boundaries and converts them on the wire.
 */
import type { Error as WireRegionError } from '../gen/errorpb.ts';
import type { Region as WireRegion } from '../gen/metapb.ts';

const GROUP = 8;
const FULL = 0xff;

export function encodeKey(key: Uint8Array): Uint8Array {
  const groups = Math.floor(key.length / GROUP) + 1;
  const encoded = new Uint8Array(groups * (GROUP + 1));
  for (let i = 0; i < groups; i++) {
    const part = key.subarray(i * GROUP, (i + 1) * GROUP);
    encoded.set(part, i * (GROUP + 1));
    encoded[i * (GROUP + 1) + GROUP] = FULL - (GROUP - part.length);
  }
  return encoded;
}

/** An empty boundary means that there is no bound, and stays empty. */
export const encodeBoundary = (key: Uint8Array): Uint8Array => (key.length === 0 ? key : encodeKey(key));

/** Returns undefined if the bytes are not an encoded key. No bytes are the empty key. */
export function decodeKey(encoded: Uint8Array): Uint8Array | undefined {
  const groups = encoded.length / (GROUP + 1);
  if (!Number.isInteger(groups)) {
    return undefined;
  }
  const key = new Uint8Array(groups * GROUP);
  let padding = 0;
  for (let i = 0; i < groups; i++) {
    const at = i * (GROUP + 1);
    key.set(encoded.subarray(at, at + GROUP), i * GROUP);
    padding = FULL - (encoded[at + GROUP] as number);
    if (padding > GROUP || padding > 0 !== (i === groups - 1)) {
      return undefined;
    }
  }
  const length = key.length - padding;
  return key.subarray(length).every((byte) => byte === 0) ? key.subarray(0, length) : undefined;
}

export const withEncodedBoundaries = (region: WireRegion): WireRegion => ({
  ...region,
  startKey: encodeBoundary(region.startKey),
  endKey: encodeBoundary(region.endKey),
});

export function encodeErrorBoundaries(error: WireRegionError): WireRegionError {
  const { epochNotMatch, keyNotInRegion } = error;
  if (epochNotMatch !== undefined) {
    return { ...error, epochNotMatch: { currentRegions: epochNotMatch.currentRegions.map(withEncodedBoundaries) } };
  }
  if (keyNotInRegion !== undefined) {
    const { startKey, endKey } = keyNotInRegion;
    const boundaries = { startKey: encodeBoundary(startKey), endKey: encodeBoundary(endKey) };
    return { ...error, keyNotInRegion: { ...keyNotInRegion, ...boundaries } };
  }
  return error;
}
