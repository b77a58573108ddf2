/** The file of `--rejects`: every refused row as a JSON line. */
import type { FileHandle } from 'node:fs/promises';
import { open, stat } from 'node:fs/promises';
import { KIB } from '../../base/units.ts';
import { unwritableFile, UsageError } from '../failure.ts';
import type { Reject } from './source-record.ts';

/** Longest text of a rejected row. */
const REASON_CHARS_MAX = 500;
const PRIVATE_MODE = 0o600;

const OTHER_FILE_HINT = 'name another file with --rejects';

/** Links give one file several names, so the names alone do not tell. */
async function isSameFile(path: string, input: string): Promise<boolean> {
  const paths = [path, input === '-' ? '/dev/stdin' : input];
  const [a, b] = await Promise.all(paths.map((one) => stat(one, { bigint: true }).catch(() => undefined)));
  return a?.isFile() === true && a.dev === b?.dev && a.ino === b.ino;
}

/** Collects refused rows and writes them one after the other. */
export class RejectFile {
  readonly #path: string;
  readonly #handle: FileHandle;
  #waiting = '';
  #tail: Promise<void> = Promise.resolve();

  private constructor(path: string, handle: FileHandle) {
    this.#path = path;
    this.#handle = handle;
  }

  /** @param input the file that is imported, or `-` */
  static async open(path: string, input: string): Promise<RejectFile> {
    if (await isSameFile(path, input)) {
      throw new UsageError(`--rejects would overwrite ${path}, which is the input`, OTHER_FILE_HINT);
    }
    try {
      const handle = await open(path, 'w', PRIVATE_MODE);
      // The reasons quote the rows. A terminal or a pipe keeps its mode.
      if ((await handle.stat()).isFile()) {
        await handle.chmod(PRIVATE_MODE);
      }
      return new RejectFile(path, handle);
    } catch (error) {
      throw unwritableFile(path, error, OTHER_FILE_HINT);
    }
  }

  add(reject: Reject): void {
    const reason = reject.reason.substring(0, REASON_CHARS_MAX);
    this.#waiting += `${JSON.stringify({ ...reject, reason })}\n`;
    if (this.#waiting.length >= 64 * KIB) {
      void this.flush();
    }
  }

  /** Rejects when something could not be written. */
  flush(): Promise<void> {
    const text = this.#waiting;
    this.#waiting = '';
    this.#tail = this.#tail.then(() =>
      this.#handle.writeFile(text).catch((error: unknown) => {
        throw unwritableFile(this.#path, error, `to list the refused rows, ${OTHER_FILE_HINT} and import again`);
      }),
    );
    // The caller of the last flush reports the failure.
    this.#tail.catch(() => {});
    return this.#tail;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    // The last flush is skipped if the summary cannot be printed, for example into a closed pipe.
    await this.flush().catch(() => {});
    await this.#handle.close();
  }
}
