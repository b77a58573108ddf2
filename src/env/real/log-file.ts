/**
 * Where log lines go: a file or an open descriptor, written within the call. A log that cannot be written never stops a
 * healthy process: its lines are dropped and counted, and the first line that fits again says how many are missing.
 */
import { closeSync, openSync, writeSync } from 'node:fs';
import { dirname } from 'node:path';
import { makeDirectories } from './directories.ts';

/** Text held back while a pipe is full; more is dropped. */
const HELD_BYTES_MAX = 1024 * 1024;
/** A full pipe is tried again this often, and at the end of the process for this long. */
const RETRY_MS = 50;
const FLUSH_LIMIT_MS = 500;
const LINE_FEED = 0x0a;

export interface LogFileOptions {
  /** Replaced in tests. */
  readonly write?: (descriptor: number, bytes: Uint8Array) => number;
}

const codeOf = (error: unknown): string => (error as { readonly code?: string }).code ?? String(error);

export class LogFile {
  readonly #path: string | undefined;
  readonly #write: (descriptor: number, bytes: Uint8Array) => number;
  #descriptor: number;
  /** The part of earlier lines that did not fit yet. */
  #held: Uint8Array = new Uint8Array(0);
  /** What was written ends within a line: its rest is held until there is room, or the next line could not be read either. */
  #isWithinLine = false;
  #lost = 0;
  #why = '';
  #isRetrying = false;

  /** @throws if a path cannot be opened for appending */
  constructor(destination: string | number, options: LogFileOptions = {}) {
    this.#write = options.write ?? ((descriptor, bytes) => writeSync(descriptor, bytes));
    this.#path = typeof destination === 'string' ? destination : undefined;
    this.#descriptor = typeof destination === 'string' ? openLog(destination) : destination;
  }

  /** One or more whole lines. Never throws. */
  write(line: string): void {
    if (!this.#drain()) {
      this.#hold(Buffer.from(line));
      return;
    }
    if (this.#lost > 0) {
      const remark = `${JSON.stringify({
        level: 'warn',
        time: new Date().toISOString(),
        lost: this.#lost,
        why: this.#why,
        message: 'some log lines could not be written and were dropped',
      })}\n`;
      if (!this.#attempt(Buffer.from(remark))) {
        this.#lost++;
        return;
      }
      this.#lost = 0;
    }
    if (!this.#attempt(Buffer.from(line))) {
      this.#lost++;
    }
  }

  /** Opens the path anew, so that a file that was renamed or removed can be let go. The old one stays if that fails. */
  reopen(): void {
    if (this.#path === undefined) {
      return;
    }
    this.#drain();
    let next: number;
    try {
      next = openLog(this.#path);
    } catch (error) {
      this.#lost++;
      this.#why = codeOf(error);
      return;
    }
    closeSync(this.#descriptor);
    this.#descriptor = next;
    if (this.#isWithinLine) {
      this.#held = this.#held.subarray(this.#held.indexOf(LINE_FEED) + 1);
      this.#isWithinLine = false;
      this.#lost++;
    }
  }

  /** Waits a moment for a full pipe. Never throws. */
  flushSync(): void {
    const until = performance.now() + FLUSH_LIMIT_MS;
    while (!this.#drain() && performance.now() < until) {
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 5);
    }
  }

  /** Whether nothing is held back any more. */
  #drain(): boolean {
    if (this.#held.length > 0) {
      const held = this.#held;
      this.#held = new Uint8Array(0);
      if (!this.#attempt(held)) {
        this.#lost++;
      }
    }
    return this.#held.length === 0;
  }

  /** False if the bytes are lost; what a full pipe or disk took only in part waits for the next call. */
  #attempt(bytes: Uint8Array): boolean {
    let at = 0;
    try {
      while (at < bytes.length) {
        at += this.#write(this.#descriptor, at === 0 ? bytes : bytes.subarray(at));
        this.#isWithinLine = bytes[at - 1] !== LINE_FEED;
      }
      return true;
    } catch (error) {
      this.#why = codeOf(error);
      if (this.#why !== 'EAGAIN' && at === 0 && !this.#isWithinLine) {
        return false;
      }
      this.#hold(bytes.subarray(at));
      return true;
    }
  }

  #hold(bytes: Uint8Array): void {
    if (this.#held.length + bytes.length > HELD_BYTES_MAX) {
      this.#lost++;
      return;
    }
    this.#held = Buffer.concat([this.#held, bytes]);
    if (!this.#isRetrying) {
      this.#isRetrying = true;
      setTimeout(() => {
        this.#isRetrying = false;
        this.#drain();
      }, RETRY_MS).unref();
    }
  }
}

function openLog(path: string): number {
  makeDirectories(dirname(path));
  return openSync(path, 'a');
}
