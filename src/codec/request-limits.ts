/**
 * Limits of one request message. Decoding turns two bytes into an object, so the size of a message does not bound the
 * memory it takes. These limits are checked while the message is decoded.
 */
import { MIB } from '../base/units.ts';
import { BinaryReader } from '../gen/reader.ts';

/** Commands in one message of the batch stream. */
export const BATCH_MESSAGE_COMMANDS_MAX = 131_072;
/** Fields in one message of the batch stream, including those of nested messages and the elements of lists. */
export const BATCH_MESSAGE_FIELDS_MAX: number = 2 ** 21;
/** The same for every other request. Generated decoders allocate more for each field. */
export const REQUEST_FIELDS_MAX: number = 2 ** 19;
/** All text fields of a request together. Keys and values are bytes and do not count. */
export const REQUEST_TEXT_BYTES_MAX: number = 32 * MIB;

export const tooMany = (what: string, limit: number): Error =>
  new Error(`the message has more than ${limit} ${what}; split it into smaller requests`);

/** Returns an input for a generated decoder that throws as soon as the request exceeds a limit. */
export function limitedInput(bytes: Uint8Array): BinaryReader | Uint8Array {
  if (bytes.length <= REQUEST_FIELDS_MAX) {
    return bytes;
  }
  const reader = new BinaryReader(bytes);
  // A decoder reads two numbers for each field: its tag, and its length or value.
  let numbersLeft = 2 * REQUEST_FIELDS_MAX;
  let textBytesLeft = REQUEST_TEXT_BYTES_MAX;
  const counted =
    <T>(read: () => T) =>
    (): T => {
      if (--numbersLeft < 0) {
        throw tooMany('fields', REQUEST_FIELDS_MAX);
      }
      return read();
    };
  const readLength = reader.uint32.bind(reader);
  const readString = reader.string.bind(reader);
  reader.uint32 = counted(readLength);
  reader.uint64 = counted(reader.uint64.bind(reader));
  reader.fixed64 = counted(reader.fixed64.bind(reader));
  reader.string = (): string => {
    const { pos } = reader;
    textBytesLeft -= readLength();
    reader.pos = pos;
    if (textBytesLeft < 0) {
      throw tooMany('bytes of text', REQUEST_TEXT_BYTES_MAX);
    }
    return readString();
  };
  return reader;
}
