/**
 * Keys as people read them: text in any script as it is, everything that a reader would not see, or not see where it
 * stands, as `\xNN`. `unescapeKey` gives the bytes back.
 */
import { arrayKeyText } from './array-key-text.ts';
import { escapeKey, utf8 } from './bytes.ts';

/** Keeps a byte order mark. */
const decoder = new TextDecoder('utf-8', { ignoreBOM: true });

/** Bytes as characters of the same number, cut into well-formed UTF-8 and single other bytes. */
const PIECES =
  /(?:[\x20-\x7e]|[\xc2-\xdf][\x80-\xbf]|\xe0[\xa0-\xbf][\x80-\xbf]|[\xe1-\xec\xee\xef][\x80-\xbf]{2}|\xed[\x80-\x9f][\x80-\xbf]|\xf0[\x90-\xbf][\x80-\xbf]{2}|[\xf1-\xf3][\x80-\xbf]{3}|\xf4[\x80-\x8f][\x80-\xbf]{2})+|[^]/g;

/**
 * The backslash; what has no shape of its own or only looks like a space; U+FFFD, which stands for lost bytes elsewhere;
 * a mark without a letter to stand on.
 */
const HIDDEN =
  /\\|(?! )[\p{C}\p{Z}\p{Default_Ignorable_Code_Point}\u2800\ufffd]|(?<![\p{L}\p{N}\p{P}\p{S}\p{M}])\p{M}/gu;

/** Like {@link readableKey}, but an array key is shown as an array. */
export const keyLabel = (key: Uint8Array): string => arrayKeyText(key) ?? readableKey(key);

export function readableKey(bytes: Uint8Array): string {
  if (bytes.every((byte) => byte >= 0x20 && byte < 0x7f)) {
    return escapeKey(bytes);
  }
  const text = decoder.decode(bytes);
  // Nothing is lost where the sign for lost bytes, which is hidden itself, does not appear.
  if (text.search(HIDDEN) < 0) {
    return text;
  }
  return Buffer.from(bytes)
    .toString('latin1')
    .replace(PIECES, (piece) => {
      const own = Uint8Array.from(piece, (c) => c.charCodeAt(0));
      return own.length === 1 && (own[0] as number) > 0x7e
        ? escapeKey(own)
        : decoder.decode(own).replace(HIDDEN, (c) => (c === '\\' ? '\\\\' : escapeKey(utf8(c))));
    });
}
