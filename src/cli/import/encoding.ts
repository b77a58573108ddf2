/** Reads the file of an import as text. A file with invalid bytes is refused, and nothing is replaced. */
import { EMPTY_BYTES } from '../../base/bytes.ts';
import { type LenientDecoder, TextEncodingError, textDecoder } from '../../base/text-file.ts';
import { InputFileError, UsageError } from '../failure.ts';

/** Returns the standard name of the encoding that `--encoding` names. */
export function encodingNamed(name: string): string {
  try {
    return new TextDecoder(name).encoding;
  } catch {
    throw new UsageError(
      `the encoding ${JSON.stringify(name)} is not supported`,
      'pass for example --encoding utf-16le, windows-1252, windows-1250, macintosh, shift_jis or gbk, or save the file as UTF-8',
    );
  }
}

/** Node's own decoders of legacy encodings depart from the standard. The one for EUC-KR, for example, lacks most Hangul syllables. */
async function legacyDecoder(encoding: string): Promise<LenientDecoder | undefined> {
  const { default: iconv } = await import('iconv-lite');
  if (encoding.startsWith('utf-') || !iconv.encodingExists(encoding)) {
    return undefined;
  }
  // The standard reads GBK as its superset.
  const decoder = iconv.getDecoder(encoding === 'gbk' ? 'gb18030' : encoding);
  return (part, isLast) => decoder.write(Buffer.from(part)) + (isLast ? (decoder.end() ?? '') : '');
}

/** @throws InputFileError */
export async function* readText(
  content: AsyncIterable<Uint8Array>,
  encoding: string | undefined,
): AsyncGenerator<string, void, undefined> {
  let decode: ReturnType<typeof textDecoder> | undefined;
  const legacy = encoding === undefined ? undefined : await legacyDecoder(encoding);
  try {
    for await (const part of content) {
      decode ??= textDecoder(part, encoding, legacy);
      yield decode(part, false);
    }
    yield decode?.(EMPTY_BYTES, true) ?? '';
  } catch (cause) {
    if (!(cause instanceof TextEncodingError)) {
      throw cause;
    }
    throw new InputFileError(
      `line ${cause.line}: ${cause.message}`,
      `${cause.hint}, or name its encoding, for example --encoding windows-1252 or --encoding utf-16le`,
      { cause, details: { line: cause.line } },
    );
  }
}
