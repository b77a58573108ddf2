/** Reads the files of a backup from a tar archive, whichever program has packed them. */
import { pipeline, Readable } from 'node:stream';
import { extract } from 'tar-stream';
import { AppError } from '../../base/app-error.ts';
import { BackupError } from '../errors.ts';
import { isContentName, MANIFEST_FILE } from '../format/names.ts';

export interface TarSource {
  /** The bytes of the archive, for example a readable stream. */
  readonly tar: AsyncIterable<Uint8Array>;
  /** What messages call the archive. */
  readonly name?: string | undefined;
}

export interface TarFile {
  readonly name: string;
  /** Whatever the caller does not read is skipped. */
  readonly content: AsyncIterable<Uint8Array>;
}

export const tarName = ({ name }: TarSource): string => name ?? 'the stream';

export const missingManifest = (source: TarSource): BackupError =>
  new BackupError('unfinished-tar', `${tarName(source)} ends without a manifest: the backup is not finished`);

/** Yields the files of a backup in the order of the archive, without their folders. Other files are skipped. */
export async function* readTar(source: TarSource): AsyncGenerator<TarFile, void, undefined> {
  const archive = extract();
  let bytesRead = 0;
  async function* counted(): AsyncGenerator<Uint8Array, void, undefined> {
    for await (const part of source.tar) {
      bytesRead += part.length;
      yield part;
    }
  }
  const fail = (cause: unknown): never => {
    const why = cause instanceof Error ? cause.message : String(cause);
    const message = `${tarName(source)} is not a backup, or is corrupt or truncated, near byte ${bytesRead}: ${why}`;
    throw cause instanceof AppError ? cause : new BackupError('unreadable-tar', message, cause);
  };
  // A failure of the pipeline also ends the loop below, which reports it.
  pipeline(Readable.from(counted(), { objectMode: false }), archive, () => {});
  try {
    for await (const entry of archive) {
      const parts = (entry as AsyncIterable<Uint8Array>)[Symbol.asyncIterator]();
      const name = entry.header.name.split('/').at(-1) ?? '';
      if (entry.header.type === 'file' && (name === MANIFEST_FILE || isContentName(name))) {
        // This iterator has no `return`, because leaving a loop over one file must not destroy the whole archive.
        yield { name, content: { [Symbol.asyncIterator]: () => ({ next: () => parts.next().catch(fail) }) } };
      }
      while ((await parts.next()).done !== true) {
        // The next file begins only after the rest of this one.
      }
    }
  } catch (cause) {
    fail(cause);
  }
  if (bytesRead === 0) {
    throw new BackupError('empty-tar', `${tarName(source)} is empty`);
  }
}
