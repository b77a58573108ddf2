/** Reads a backup that comes as one stream: the files of a tar archive, whichever program packed them. */
import { basename } from 'node:path';
import { Readable, pipeline } from 'node:stream';
import { extract } from 'tar-stream';
import { InputFileError } from '../failure.ts';
import { DOCUMENTS_FILE, GROUPS_FILE, isRangeFileName, MANIFEST_FILE } from './format/manifest.ts';

export interface ArchivedFile {
  readonly name: string;
  /** What is not read of it is skipped. */
  readonly content: AsyncIterable<Uint8Array>;
}

const isOurs = (name: string): boolean =>
  [MANIFEST_FILE, DOCUMENTS_FILE, GROUPS_FILE].includes(name) || isRangeFileName(name);

/** The files of a backup in the order of the stream; others and the names of folders are left out. @throws InputFileError */
export async function* readArchive(source: AsyncIterable<Uint8Array>): AsyncGenerator<ArchivedFile, void, undefined> {
  const files = extract();
  let bytes = 0;
  const counted = async function* (): AsyncGenerator<Uint8Array, void, undefined> {
    for await (const part of source) {
      bytes += part.length;
      yield part;
    }
  };
  // A failure ends the iteration below; the callback has nothing to add.
  pipeline(Readable.from(counted(), { objectMode: false }), files, () => {});
  try {
    for await (const entry of files) {
      const parts = (entry as AsyncIterable<Uint8Array>)[Symbol.asyncIterator]();
      const name = basename(entry.header.name);
      if (entry.header.type === 'file' && isOurs(name)) {
        // Leaving a loop over the parts must not end the whole archive.
        yield { name, content: { [Symbol.asyncIterator]: () => ({ next: () => parts.next() }) } };
      }
      while ((await parts.next()).done !== true) {
        // The next file begins behind this one.
      }
    }
  } catch (cause) {
    if (cause instanceof InputFileError) {
      throw cause;
    }
    throw new InputFileError(
      `the stream is not a backup, or is corrupt or truncated, near byte ${bytes}: ${cause instanceof Error ? cause.message : String(cause)}`,
      'pass the stream as "braid backup -" wrote it; decompress it first if it was compressed',
      { cause },
    );
  }
  if (bytes === 0) {
    throw new InputFileError('the stream is empty', 'check the command that produces it');
  }
}
