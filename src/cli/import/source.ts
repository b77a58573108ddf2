/**
 * The file to import, which is read more than once: first to see whether it can be understood, then to store it. What
 * cannot be read again, such as standard input, is copied to a temporary file. Compressed files are unpacked while they
 * are read, whatever their names are; forms that this program does not read are refused by name.
 */
import { constants } from 'node:fs';
import { type FileHandle, mkdtemp, open, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { Readable, pipeline } from 'node:stream';
import { createGunzip } from 'node:zlib';
import { KIB } from '../../base/units.ts';
import { InputFileError, unreadableFile } from '../failure.ts';
import type { CliIo } from '../io.ts';

const READ_BYTES: number = 256 * KIB;
/** Of a stream that can be read once only, so much is kept without a file. */
const SPOOL_MEMORY_BYTES: number = 1024 * KIB;

export interface ImportSource {
  readonly sizeBytes: number;
  /** Bytes that the latest reading has taken from the file so far. */
  readonly readBytes: number;
  /** The unpacked content from its beginning. */
  content(): AsyncIterable<Uint8Array>;
  /** Gives the file back and removes a copy. */
  [Symbol.asyncDispose](): Promise<void>;
}

/**
 * Opens FILE; `-` is standard input.
 * @param onFound called when the file is there and nothing of it has been read, which may take as long as it takes
 * @throws InputFileError
 */
export async function openSource(
  io: CliIo,
  file: string,
  onFound: () => Promise<void> = () => Promise.resolve(),
): Promise<ImportSource> {
  let found: OpenFile;
  if (file === '-') {
    await onFound();
    found = await spool(io.stdin, io.signal);
  } else {
    const handle = await open(file, 'r').catch((error: unknown) => Promise.reject(unreadableFile(file, error)));
    try {
      const stats = await handle.stat();
      if (stats.isDirectory()) {
        throw new InputFileError(`${file} is a directory`, 'name a file');
      }
      await onFound();
      if (stats.isFile()) {
        found = fileOf(handle, stats.size, () => handle.close());
      } else {
        // A pipe, for example of <(command).
        found = await spool(readOnce(handle), io.signal);
        await handle.close();
      }
    } catch (error) {
      await handle.close();
      throw error;
    }
  }
  try {
    const head = Buffer.alloc(16);
    await found.read(head, 0);
    refuseForeign(file, head);
    return new FileSource(found, head[0] === 0x1f && head[1] === 0x8b);
  } catch (error) {
    await found.close();
    throw error;
  }
}

/** Bytes that can be read again. */
interface OpenFile {
  readonly sizeBytes: number;
  /** Fills `part` as far as there is something at `position`; returns how much it was. */
  readonly read: (part: Buffer, position: number) => Promise<number>;
  readonly close: () => Promise<void>;
}

const fileOf = (handle: FileHandle, sizeBytes: number, close: () => Promise<void>): OpenFile => ({
  sizeBytes,
  read: async (part, position) => (await handle.read(part, 0, part.length, position)).bytesRead,
  close,
});

class FileSource implements ImportSource {
  readonly #file: OpenFile;
  readonly isCompressed: boolean;
  readBytes = 0;

  constructor(file: OpenFile, isCompressed: boolean) {
    this.#file = file;
    this.isCompressed = isCompressed;
  }

  get sizeBytes(): number {
    return this.#file.sizeBytes;
  }

  async *content(): AsyncGenerator<Uint8Array, void, undefined> {
    this.readBytes = 0;
    try {
      if (this.isCompressed) {
        // A failure ends the iteration over the result; the callback has nothing to add.
        yield* pipeline(Readable.from(this.#stored()), createGunzip({ chunkSize: READ_BYTES }), () => {});
      } else {
        yield* this.#stored();
      }
    } catch (error) {
      const code = error instanceof Error ? ((error as NodeJS.ErrnoException).code ?? error.message) : String(error);
      throw new InputFileError(
        `the file cannot be read completely: ${code}`,
        this.isCompressed
          ? 'the compressed file is incomplete or corrupt: download or create it again'
          : 'check the disk',
        { cause: error },
      );
    }
  }

  /** The file as it was when it was opened; what others append meanwhile is left for the next import. */
  async *#stored(): AsyncGenerator<Uint8Array, void, undefined> {
    const { sizeBytes } = this.#file;
    let at = 0;
    while (at < sizeBytes) {
      const part = Buffer.allocUnsafe(Math.min(READ_BYTES, sizeBytes - at));
      const bytesRead = await this.#file.read(part, at);
      if (bytesRead === 0) {
        throw new Error('it was truncated while it was being read');
      }
      at += bytesRead;
      this.readBytes = at;
      yield part.subarray(0, bytesRead);
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#file.close();
  }
}

async function* readOnce(handle: FileHandle): AsyncGenerator<Uint8Array, void, undefined> {
  for (;;) {
    const part = Buffer.allocUnsafe(READ_BYTES);
    const { bytesRead } = await handle.read(part, 0, part.length, null);
    if (bytesRead === 0) {
      return;
    }
    yield part.subarray(0, bytesRead);
  }
}

/** Keeps a short stream in memory; a longer one goes to a file that is gone however this process ends. */
async function spool(source: AsyncIterable<Uint8Array>, signal: AbortSignal): Promise<OpenFile> {
  const parts: Uint8Array[] = [];
  let sizeBytes = 0;
  let scratch: Awaited<ReturnType<typeof openScratchFile>> | undefined;
  try {
    for await (const part of untilAborted(source, signal)) {
      parts.push(part);
      sizeBytes += part.length;
      if (sizeBytes > SPOOL_MEMORY_BYTES) {
        scratch ??= await openScratchFile();
        await scratch.handle.writeFile(Buffer.concat(parts));
        parts.length = 0;
      }
    }
  } catch (error) {
    await scratch?.close();
    if (signal.aborted || !(error instanceof Error && 'code' in error)) {
      throw error;
    }
    throw new InputFileError(
      `the input cannot be copied to ${tmpdir()} first: ${String(error.code)}`,
      'set TMPDIR to a directory with more free space, or import from a file',
      { cause: error },
    );
  }
  if (scratch !== undefined) {
    return fileOf(scratch.handle, sizeBytes, scratch.close);
  }
  const whole = Buffer.concat(parts);
  return {
    sizeBytes,
    read: (part, position) => Promise.resolve(whole.copy(part, 0, position)),
    close: () => Promise.resolve(),
  };
}

/** A file for reading and writing that only this process can see, gone when it is closed. */
export async function openScratchFile(): Promise<{ readonly handle: FileHandle; readonly close: () => Promise<void> }> {
  const directory = await mkdtemp(join(tmpdir(), 'braid-import-'));
  const remove = (): Promise<void> => rm(directory, { recursive: true, force: true });
  try {
    const { O_RDWR, O_CREAT, O_EXCL } = constants;
    const handle = await open(join(directory, 'input'), O_RDWR | O_CREAT | O_EXCL, 0o600);
    // Windows keeps the names of open files; there it goes when the file is closed.
    await remove().catch(() => {});
    return {
      handle,
      close: async () => {
        await handle.close();
        await remove();
      },
    };
  } catch (error) {
    await remove();
    throw error;
  }
}

/** Ends with the signal also while nothing comes. */
async function* untilAborted<T>(source: AsyncIterable<T>, signal: AbortSignal): AsyncGenerator<T, void, undefined> {
  const iterator = source[Symbol.asyncIterator]();
  const { promise, reject } = Promise.withResolvers<never>();
  // Nothing waits for the promise between two reads.
  promise.catch(() => {});
  const onAbort = (): void => reject(signal.reason);
  signal.addEventListener('abort', onAbort, { once: true });
  try {
    signal.throwIfAborted();
    for (;;) {
      const next = await Promise.race([iterator.next(), promise]);
      if (next.done === true) {
        return;
      }
      yield next.value;
    }
  } finally {
    signal.removeEventListener('abort', onAbort);
    if (signal.aborted) {
      // Not awaited: it may wait for a reading that never ends.
      void iterator.return?.();
    }
  }
}

/** Forms that people try to import, by their first bytes; with the way to text. */
const FOREIGN: readonly (readonly [string, string, string])[] = [
  [
    'PK\u0003\u0004',
    'a workbook (.xlsx, .ods) or a zip archive',
    'save the sheet as "CSV UTF-8", or unpack the archive',
  ],
  ['\u00D0\u00CF\u0011\u00E0', 'a workbook of an older spreadsheet (.xls)', 'save the sheet as "CSV UTF-8"'],
  ['BZh', 'compressed with bzip2', 'decompress it in a pipe: bzip2 -dc FILE | braid import -'],
  ['\u00FD7zXZ\0', 'compressed with xz', 'decompress it in a pipe: xz -dc FILE | braid import -'],
  ['\u0028\u00B5\u002F\u00FD', 'compressed with zstd', 'decompress it in a pipe: zstd -dc FILE | braid import -'],
  ['\u0004\u0022\u004D\u0018', 'compressed with lz4', 'decompress it in a pipe: lz4 -dc FILE | braid import -'],
  ['\u001F\u009D', 'compressed with compress', 'decompress it in a pipe: uncompress -c FILE | braid import -'],
  ['7z\u00BC\u00AF', 'a 7z archive', 'unpack it'],
  ['PAR1', 'a Parquet file', 'export it as CSV or JSON lines'],
  ['Obj\u0001', 'an Avro file', 'export it as JSON lines'],
  ['ORC', 'an ORC file', 'export it as CSV or JSON lines'],
  [
    'SQLite format 3',
    'an SQLite database',
    'export the table: sqlite3 -csv -header FILE "select * from TABLE" | braid import -',
  ],
  ['%PDF-', 'a PDF document', 'export the table as CSV'],
];

function refuseForeign(file: string, head: Buffer): void {
  const text = head.toString('latin1');
  const found = FOREIGN.find(
    ([mark]) =>
      text.startsWith(mark) &&
      (mark !== 'BZh' || /^BZh[1-9]1AY/.test(text)) &&
      (mark !== 'ORC' || text.charCodeAt(3) < 0x20),
  );
  if (found !== undefined) {
    const [, what, next] = found;
    throw new InputFileError(`${file === '-' ? 'the input' : basename(file)} is ${what}`, next);
  }
}
