/** Snappy's block format, in which LevelDB keeps the index of a table. Only for bytes whose checksum was found right. */
import { Cursor } from './cursor.ts';

/** From here on the tag of a literal says how many bytes its length has. */
const LONG_LITERAL = 60;

export function uncompress(input: Buffer): Buffer {
  const reader = new Cursor(input);
  const output = Buffer.alloc(reader.varint());
  for (let filled = 0; filled < output.length;) {
    const tag = reader.fixed(1);
    const [kind, high] = [tag & 3, tag >>> 2];
    if (kind === 0) {
      const length = 1 + (high < LONG_LITERAL ? high : reader.fixed(high - LONG_LITERAL + 1));
      filled += reader.take(length).copy(output, filled);
    } else {
      const distance = kind === 1 ? ((high >>> 3) << 8) + reader.fixed(1) : reader.fixed(kind === 2 ? 2 : 4);
      // Byte by byte, because a copy may overlap itself.
      for (const end = filled + (kind === 1 ? 4 + (high & 7) : 1 + high); filled < end; filled++) {
        output[filled] = output[filled - distance] as number;
      }
    }
  }
  return output;
}
