/**
 * Sends a message that consists of several buffers. grpc-js would copy it into one, together with its header. So it gets a placeholder,
 * and when it frames that, the parts are written to its HTTP/2 stream instead.
 */
import type { Http2Stream } from 'node:http2';

const HEADER_BYTES = 5;

/** What is used of the call below a grpc-js server call, which its public interface does not show. */
interface InnerCall {
  readonly stream: Http2Stream;
  serializeMessage: (message: Uint8Array) => Uint8Array;
  maybeSendMetadata(): void;
}

const partsOf = new WeakMap<Uint8Array, Uint8Array[]>();

/** Returns the message to give to grpc-js in place of the parts. */
export function placeholderFor(call: object, parts: readonly Uint8Array[]): Uint8Array {
  const inner = (call as { readonly call: InnerCall }).call;
  const { serializeMessage } = Object.getPrototypeOf(inner) as InnerCall;
  inner.serializeMessage = (message) => {
    const frame = partsOf.get(message)?.splice(0);
    if (frame === undefined) {
      return serializeMessage.call(inner, message);
    }
    const last = frame.pop() as Uint8Array;
    inner.maybeSendMetadata();
    frame.forEach((part) => inner.stream.write(part));
    return last;
  };
  const header = Buffer.alloc(HEADER_BYTES);
  header.writeUInt32BE(lengthOfParts(parts), 1);
  const placeholder = new Uint8Array(0);
  partsOf.set(placeholder, [header, ...parts.filter(({ length }) => length > 0)]);
  return placeholder;
}

export const lengthOfParts = (parts: readonly Uint8Array[]): number =>
  parts.reduce((sum, { length }) => sum + length, 0);
