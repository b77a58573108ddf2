/** The file of `--rejects`: every refused row as a JSON line. */
import type { FileHandle } from 'node:fs/promises';
import { open } from 'node:fs/promises';
import { KIB } from '../../base/units.ts';
import { unwritableFile } from '../failure.ts';
import type { Reject } from './source-record.ts';

/** Longest text of a rejected row. */
const REASON_CHARS_MAX = 500;
const PRIVATE_MODE = 0o600;

/** Collects refused rows and writes them one after the other. */
export class RejectFile {
  readonly #handle: FileHandle;
  #waiting = '';
  #tail: Promise<void> = Promise.resolve();

  private constructor(handle: FileHandle) {
    this.#handle = handle;
  }

  static async open(path: string): Promise<RejectFile> {
    try {
      const handle = await open(path, 'w', PRIVATE_MODE);
      // The reasons quote the rows. A terminal or a pipe keeps its mode.
      if ((await handle.stat()).isFile()) {
        await handle.chmod(PRIVATE_MODE);
      }
      return new RejectFile(handle);
    } catch (error) {
      throw unwritableFile(path, error, 'name another file with --rejects');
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
    this.#tail = this.#tail.then(() => this.#handle.writeFile(text));
    // Who awaits the last flush learns of the failure; nobody else has to.
    this.#tail.catch(() => {});
    return this.#tail;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#tail.catch(() => {});
    await this.#handle.close();
  }
}
