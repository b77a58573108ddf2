/**
 * A checksum for what replicas tell each other. That of TCP is weak and ends at every proxy, and one flipped bit in an entry,
 * a term or an index would be stored as the truth. It is an ordinary first field of the message, `fixed32` number 15, with the
 * CRC-32 of all that follows.
 */
import { crc32 } from 'node:zlib';
import { type Channel, RpcError, RpcStatus, type UnaryHandler } from '../env/net.ts';
import type { MessageCodec } from './method.ts';

const TAG: number = (15 << 3) | 5;
const FIELD_BYTES = 5;

const ROOM: Uint8Array = new Uint8Array(FIELD_BYTES);

/** @param bytes begin with room for the field */
function sealed(bytes: Uint8Array, seed: number): Uint8Array {
  const body = bytes.subarray(FIELD_BYTES);
  bytes[0] = TAG;
  new DataView(bytes.buffer, bytes.byteOffset).setUint32(1, crc32(body, seed), true);
  return bytes;
}

/** Returns the message without the field. */
function unsealed(bytes: Uint8Array, seed: number): Uint8Array {
  const body = bytes.subarray(FIELD_BYTES);
  const hasField = bytes.length >= FIELD_BYTES && bytes[0] === TAG;
  if (!hasField || new DataView(bytes.buffer, bytes.byteOffset).getUint32(1, true) !== crc32(body, seed)) {
    throw new RpcError(RpcStatus.INTERNAL, 'it was corrupted in transit: the checksum does not match');
  }
  return body;
}

/** @param encodeBehind for a codec that can put bytes in front of a message without copying it */
export const checksummed = <T>(
  codec: MessageCodec<T>,
  encodeBehind: (message: T, front: Uint8Array) => Uint8Array = (message, front) =>
    Buffer.concat([front, codec.encode(message)]),
): MessageCodec<T> => ({
  encode: (message) => sealed(encodeBehind(message, ROOM), 0),
  decode: (bytes) => codec.decode(unsealed(bytes, 0)),
});

/**
 * For calls of clients that one store passes on to another. A request's checksum begins with its method, and a reply's with
 * its request: one bit in the framing of HTTP/2 makes a delete of a get, or gives a reply to another call.
 */
export const checkedCalls = (channel: Pick<Channel, 'unary'>): Pick<Channel, 'unary'> => ({
  async unary(path, body, options) {
    const request = sealed(Buffer.concat([ROOM, body]), crc32(path));
    const seed = crc32(request.subarray(0, FIELD_BYTES));
    return unsealed(await channel.unary(path, request, options), seed);
  },
});

/** The other end of {@link checkedCalls}. @param mark metadata of such calls; those of clients pass untouched */
export function checkedHandler(path: string, mark: string, handler: UnaryHandler): UnaryHandler {
  const checked: UnaryHandler = async (request, call) => {
    const body = unsealed(request, crc32(path));
    const seed = crc32(request.subarray(0, FIELD_BYTES));
    return sealed(Buffer.concat([ROOM, await handler(body, call)]), seed);
  };
  return (request, call) =>
    (request[0] === TAG || call.metadata[mark] !== undefined ? checked : handler)(request, call);
}
