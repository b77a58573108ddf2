/**
 * Encodes a large reply in parts, each in a turn of its caller. In one piece, it would block the event loop and need several copies of
 * all its values. Protobuf appends the lists of concatenated messages, so the parts together are an ordinary reply.
 */
import { EMPTY_BYTES } from '../../base/bytes.ts';
import { MIB } from '../../base/units.ts';
import { bytesIn } from '../../codec/batch/generated.ts';
import type { MessageCodec } from '../../rpc/method.ts';
import { memoryOf } from '../../storage/pages.ts';
import type { Ticket } from '../callers/ticket.ts';

const LARGE_REPLY_BYTES: number = 2 * MIB;
const PART_BYTES: number = MIB / 2;

export const isLargeReply = (ticket: Ticket): boolean => ticket.heldBytes > LARGE_REPLY_BYTES;

/** Empties the lists of the reply, so that their memory is freed on the way. It rejects if the client has gone. */
export async function encodeInParts<Reply extends object>(
  codec: MessageCodec<Reply>,
  reply: Reply,
  ticket: Ticket,
): Promise<Uint8Array[]> {
  const empty = codec.decode(EMPTY_BYTES);
  const parts: Uint8Array[] = [];
  for (const [name, field] of Object.entries(reply)) {
    const rest: unknown[] = Array.isArray(field) && field.length > 0 ? field.reverse() : [];
    while (rest.length > 0) {
      const items: unknown[] = [];
      for (let bytes = 0; rest.length > 0 && bytes < PART_BYTES; bytes += memoryOf(1, bytesIn(items.at(-1)))) {
        items.push(rest.pop());
      }
      const encode = (): Promise<Uint8Array> => Promise.resolve(codec.encode({ ...empty, [name]: items }));
      parts.push(await ticket.step(encode, ({ length }) => ({ records: items.length, bytes: length })));
    }
  }
  return [...parts, codec.encode(reply)];
}
