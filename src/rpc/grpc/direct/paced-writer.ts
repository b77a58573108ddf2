/** Writes to a socket as far as a {@link FlowWindow} allows, and keeps the rest. */
import type { Socket } from 'node:net';
import { FlowWindow } from './flow-window.ts';

export class PacedWriter {
  /** The bytes that wait for the window. */
  heldBytes = 0;
  readonly #socket: Socket;
  readonly #window = new FlowWindow(() => performance.now());
  readonly #held: Uint8Array[] = [];
  #isEnforced: boolean;

  /** @param isEnforced if false, everything is written immediately, and only `isFull` shows the window */
  constructor(socket: Socket, isEnforced: boolean) {
    this.#socket = socket;
    this.#isEnforced = isEnforced;
  }

  get isFull(): boolean {
    return this.#window.allowed(1) === 0;
  }

  write(bytes: Uint8Array): void {
    const rest = this.heldBytes === 0 ? this.#writeAllowed(bytes) : bytes;
    if (rest !== undefined) {
      this.#held.push(rest);
      this.heldBytes += rest.length;
    }
  }

  noteRoundTrip(tookMs: number): void {
    this.#window.noteRoundTrip(tookMs);
  }

  noteAcknowledged(): void {
    this.#window.noteAcknowledged();
    this.#writeHeld();
  }

  setEnforced(isEnforced: boolean): void {
    this.#isEnforced = isEnforced;
    this.#writeHeld();
  }

  #writeHeld(): void {
    this.heldBytes = 0;
    this.#socket.cork();
    this.#held.splice(0).forEach((bytes) => this.write(bytes));
    this.#socket.uncork();
  }

  /** Returns the part that was not written. */
  #writeAllowed(bytes: Uint8Array): Uint8Array | undefined {
    const count = this.#isEnforced ? this.#window.allowed(bytes.length) : bytes.length;
    this.#window.noteSent(count);
    if (count === bytes.length) {
      this.#socket.write(bytes);
      return undefined;
    }
    if (count > 0) {
      this.#socket.write(bytes.subarray(0, count));
    }
    return bytes.subarray(count);
  }
}
