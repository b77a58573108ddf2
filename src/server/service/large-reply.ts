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

export const isLargeReply = (ticket: Ticket): boolean =>
  ticket.heldBytes > LARGE_REPLY_BYTES || ticket.replyPrefix !== undefined;

/** The objects of a small row take many times its size, so a scan with more rows than this encodes them while it continues. */
export const UNENCODED_ROWS_MAX = 16_384;

type Call = Pick<Ticket, 'step' | 'engine' | 'replyPrefix'>;

/** The rows of a long scan that are encoded already. */
export class ReplyPrefix<Reply extends object> {
  bytes = 0;
  readonly #codec: MessageCodec<Reply>;
  readonly #call: Call;
  readonly #parts: Uint8Array[] = [];

  constructor(codec: MessageCodec<Reply>, call: Call) {
    this.#codec = codec;
    this.#call = call;
  }

  /** @param rows a reply with all rows that the call still holds. Its list is emptied. */
  async add(rows: Reply): Promise<void> {
    for (const part of await encodeInParts(this.#codec, rows, this.#call)) {
      this.#parts.push(part);
      this.bytes += part.length;
      this.#call.engine.pin(part.length);
    }
    this.#call.engine.keepOnly(0, 0);
  }

  /** Call this only if the scan has succeeded, right before it answers with its remaining rows. */
  attach(): void {
    this.#call.replyPrefix = this.#parts.length > 0 ? this.#parts : undefined;
  }
}

/** Empties the lists of the reply, so that their memory is freed on the way. It rejects if the client has gone. */
export async function encodeInParts<Reply extends object>(
  codec: MessageCodec<Reply>,
  reply: Reply,
  ticket: Call,
): Promise<Uint8Array[]> {
  const empty = codec.decode(EMPTY_BYTES);
  const parts = [...(ticket.replyPrefix ?? [])];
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
