/** The commands of the batch stream that go through the generated code. */
import { KIB } from '../../base/units.ts';
import type { Context } from '../../gen/kvrpcpb.ts';
import { limitedInput } from '../request-limits.ts';
import { type CommandRow, type PartCodec, unsized } from './part-codec.ts';
import { readContext, S1, writeContext } from './parts.ts';

interface Writer {
  finish(): Uint8Array;
}

interface GeneratedMessage<T> {
  // Method syntax on purpose: the generated writers and readers are narrower types of the same shape.
  encode(message: T, writer?: Writer): Writer;
  decode(input: ReturnType<typeof limitedInput>): T;
}

/** Allocating a writer's buffer costs more than encoding a small message, so a writer is reused until it has grown beyond this. */
const REUSED_BYTES_MAX: number = 64 * KIB;

export function generated<T>(message: GeneratedMessage<T>): PartCodec<T> {
  const spare: Writer[] = [];
  return {
    read: (r) => message.decode(r.bytes()),
    write: (w, value) => {
      const writer = message.encode(value, spare.pop());
      const bytes = writer.finish();
      w.raw(bytes);
      if (bytes.length <= REUSED_BYTES_MAX) {
        spare.push(writer);
      }
    },
    sizeOf: unsized,
  };
}

/** Returns the number of list elements in a request. */
function elementsOf<Request>(request: Request): number {
  let count = 0;
  for (const name in request) {
    const field = request[name];
    count += Array.isArray(field) ? field.length : 0;
  }
  return count;
}

/** Returns the length of all byte fields in a message. */
export function bytesIn(part: unknown): number {
  if (part instanceof Uint8Array) {
    return part.length;
  }
  let bytes = 0;
  if (Array.isArray(part)) {
    part.forEach((element) => (bytes += bytesIn(element)));
  } else if (typeof part === 'object') {
    for (const name in part) {
      bytes += bytesIn(part[name as never]);
    }
  }
  return bytes;
}

/** Returns the row of a command. Its request is decoded within the limits of a request. */
export const row = <Request extends object, Reply>(
  field: number,
  request: GeneratedMessage<Request>,
  reply: GeneratedMessage<Reply>,
): CommandRow<Request, Reply> => ({
  field,
  request: {
    ...generated(request),
    read: (r) => {
      const message: Request & { readonly context?: object } = request.decode(limitedInput(r.bytes()));
      r.countFields(elementsOf(message) + elementsOf(message.context));
      return message;
    },
  },
  reply: { ...generated(reply), sizeOf: bytesIn },
});

/** Like {@link row}, for the SDK's point calls. Most of such a request is its context, which goes through the faster hand-written codec. */
export function pointRow<Request extends { context?: Context | undefined }, Reply>(
  field: number,
  request: GeneratedMessage<Request>,
  reply: GeneratedMessage<Reply>,
): CommandRow<Request, Reply> {
  const whole = row(field, request, reply);
  const codec: PartCodec<Request> = {
    read: (r) => {
      const end = r.sectionEnd();
      const context = r.isBefore(end) && r.skipTag(S1) ? readContext(r) : undefined;
      const message = request.decode(limitedInput(r.bytesBefore(end)));
      r.countFields(elementsOf(message));
      message.context ??= context;
      return message;
    },
    write: (w, message) => {
      whole.request.write(w, { ...message, context: undefined });
      writeContext(w, message.context);
    },
    sizeOf: unsized,
  };
  return { ...whole, request: codec };
}
