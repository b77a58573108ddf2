/** How keys and region boundaries are written on a port of PD. No request says which kind of client sent it, so each has a port. */
import { escapeKey } from '../../base/bytes.ts';
import { decodeKey, withEncodedBoundaries } from '../../codec/encoded-key.ts';
import { toWireRegion } from '../../codec/meta-wire.ts';
import { RpcError, RpcStatus } from '../../env/net.ts';
import type { Region as WireRegion } from '../../gen/metapb.ts';
import type { Region } from '../../meta/region.ts';

export interface KeyFormat {
  /** Returns the plain form of a key in a request. @throws RpcError */
  readonly keyOf: (wire: Uint8Array) => Uint8Array;
  readonly regionToWire: (region: Region) => WireRegion;
}

export const PLAIN_KEYS: KeyFormat = { keyOf: (wire) => wire, regionToWire: toWireRegion };

/** @param plainAddress where raw clients belong */
export const encodedKeys = (plainAddress: string): KeyFormat => ({
  keyOf: (wire) => {
    const key = decodeKey(wire);
    if (key === undefined) {
      throw new RpcError(
        RpcStatus.INVALID_ARGUMENT,
        `the key ${escapeKey(wire.subarray(0, 64))} is not encoded: this port is for TiKV's transactional clients, and raw clients must use ${plainAddress}`,
      );
    }
    return key;
  },
  regionToWire: (region) => withEncodedBoundaries(toWireRegion(region)),
});
