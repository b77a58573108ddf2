/** How the messages inside the batch stream are read and written: by hand where it matters, else by the generated code. */
import type { WireReader } from '../wire-reader.ts';
import type { WireWriter } from '../wire-writer.ts';

/** The content of one message, without its tag. */
export interface PartCodec<T> {
  /** Starts at the length of the message. */
  readonly read: (r: WireReader) => T;
  /** From the last field to the first, as {@link WireWriter} wants it. */
  readonly write: (w: WireWriter, message: T) => void;
  /** About the bytes of keys and values, for the writer's first allocation. */
  readonly sizeOf: (message: T) => number;
}

/** One command of the batch stream. */
export interface CommandRow<Request, Reply> {
  /** The same on both sides. */
  readonly field: number;
  readonly request: PartCodec<Request>;
  readonly reply: PartCodec<Reply>;
}

export const unsized = (): number => 0;
