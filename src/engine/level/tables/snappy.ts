/** Snappy's block format, in which LevelDB keeps the index of a table. Only for bytes whose checksum was found right. */
import { BinaryReader } from '@bufbuild/protobuf/wire';

/** From here on the tag of a literal says how many bytes its length has. */
const LONG_LITERAL = 60;

export function uncompress(input: Buffer): Buffer {
  const reader = new BinaryReader(input);
  const output = Buffer.alloc(reader.uint32());
  let at = reader.pos;
  const take = (bytes: number): number => {
    at += bytes;
    return input.readUIntLE(at - bytes, bytes);
  };
  for (let filled = 0; filled < output.length; ) {
    const tag = take(1);
    const [kind, high] = [tag & 3, tag >>> 2];
    if (kind === 0) {
      const length = 1 + (high < LONG_LITERAL ? high : take(high - LONG_LITERAL + 1));
      filled += input.copy(output, filled, at, at + length);
      at += length;
    } else {
      const distance = kind === 1 ? ((high >>> 3) << 8) + take(1) : take(kind === 2 ? 2 : 4);
      // Byte by byte, because a copy may overlap itself.
      for (const end = filled + (kind === 1 ? 4 + (high & 7) : 1 + high); filled < end; filled++) {
        output[filled] = output[filled - distance] as number;
      }
    }
  }
  return output;
}
