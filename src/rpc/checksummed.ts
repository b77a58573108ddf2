/**
 * A checksum for what replicas tell each other. That of TCP is weak and ends at every proxy, and one flipped bit in an entry,
 * a term or an index would be stored as the truth. It is an ordinary first field of the message, `fixed32` number 15, with the
 * CRC-32 of all that follows: versions that do not know it skip it, and what they send is taken unchecked.
 */
import { crc32 } from 'node:zlib';
import type { MessageCodec } from './method.ts';

const TAG: number = (15 << 3) | 5;
const FIELD_BYTES = 5;

const ROOM: Uint8Array = new Uint8Array(FIELD_BYTES);

/** @param encodeBehind for a codec that can put bytes in front of a message without copying it */
export const checksummed = <T>(
  codec: MessageCodec<T>,
  encodeBehind: (message: T, front: Uint8Array) => Uint8Array = (message, front) =>
    Buffer.concat([front, codec.encode(message)]),
): MessageCodec<T> => ({
  encode(message) {
    const bytes = encodeBehind(message, ROOM);
    const body = bytes.subarray(FIELD_BYTES);
    bytes[0] = TAG;
    new DataView(bytes.buffer, bytes.byteOffset).setUint32(1, crc32(body), true);
    return bytes;
  },
  decode(bytes) {
    const body = bytes.subarray(FIELD_BYTES);
    // Whatever the tag says, because it can be damaged, too.
    if (
      bytes.length >= FIELD_BYTES &&
      new DataView(bytes.buffer, bytes.byteOffset).getUint32(1, true) === crc32(body)
    ) {
      if (bytes[0] === TAG) {
        return codec.decode(body);
      }
    } else if (bytes[0] !== TAG) {
      return codec.decode(bytes);
    }
    throw new Error('it was damaged on its way: the checksum does not match');
  },
});
