/** A task's connection to the sync topic: it reads everything, and has one append under way at a time. */
import type { LoggedMessage, SyncMessage } from '../protocol/message.ts';
import { encodeMessage } from '../protocol/message-text.ts';
import type { SyncLog } from '../sync-log.ts';
import { type Attempts, persist } from './patience.ts';
import type { SyncReader } from './sync-reader.ts';

export class SyncLink {
  readonly #log: SyncLog;
  readonly #reader: SyncReader;
  readonly #forwardingMax: number;
  readonly #attempts: Attempts;
  readonly #onBroken: (cause: unknown) => void;
  readonly #outbox: SyncMessage[] = [];
  #sending: Promise<void> | undefined;

  /** @param onBroken called when `attempts` are given up, or the topic is not the one that was read so far */
  constructor(
    log: SyncLog,
    reader: SyncReader,
    forwardingMax: number,
    attempts: Attempts,
    onBroken: (cause: unknown) => void,
  ) {
    this.#log = log;
    this.#reader = reader;
    this.#forwardingMax = forwardingMax;
    this.#attempts = attempts;
    this.#onBroken = onBroken;
  }

  async follow(onMessages: (messages: readonly LoggedMessage[]) => void): Promise<void> {
    const { env, signal } = this.#attempts;
    try {
      for (let skipped = 0; ; skipped = this.#reader.skipped) {
        const messages = await persist(this.#attempts, () => this.#reader.next(signal));
        if (this.#reader.skipped > skipped) {
          env.log.warn({ skipped: this.#reader.skipped }, 'the sync topic has entries that are not task messages');
        }
        if (messages.length > 0) {
          onMessages(messages);
        }
      }
    } catch (cause) {
      this.#onBroken(cause);
    }
  }

  send(message: SyncMessage): void {
    const last = this.#outbox.at(-1);
    // A message has the whole state of its sender, so it replaces one of its kind that still waits.
    if (last?.type === message.type && last?.generation === message.generation) {
      this.#outbox.pop();
    }
    this.#outbox.push(message);
    this.#sending ??= this.#drain().catch(this.#onBroken);
  }

  async flush(): Promise<void> {
    await this.#sending;
  }

  async #drain(): Promise<void> {
    for (let message = this.#outbox.shift(); message !== undefined; message = this.#outbox.shift()) {
      for (const part of encodeMessage(message, this.#forwardingMax)) {
        const { offset } = this.#reader;
        if ((await persist(this.#attempts, () => this.#log.append(part))) < offset) {
          throw new Error('the sync topic was reset');
        }
      }
    }
    this.#sending = undefined;
  }
}
