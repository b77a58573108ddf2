/** Reads the sync topic as messages, from the last one that lists all tasks. */
import type { LoggedMessage } from '../protocol/message.ts';
import { decodeMessage, MessageAssembler } from '../protocol/message-text.ts';
import type { SyncLog } from '../sync-log.ts';

export class SyncReader {
  readonly #log: SyncLog;
  readonly #decode: typeof decodeMessage;
  readonly #assembler = new MessageAssembler();
  /** The next to be read. */
  offset = 0;
  /** Entries that were no messages. */
  skipped = 0;

  constructor(log: SyncLog, decode: typeof decodeMessage = decodeMessage) {
    this.#log = log;
    this.#decode = decode;
  }

  /** Enough of what has been written to know the state of every task. */
  async catchUp(signal: AbortSignal): Promise<LoggedMessage[]> {
    const { begin, end } = await this.#log.bounds();
    const [last] = begin < end ? await this.#log.read(end - 1, signal) : [];
    const named = Number((last && this.#decode(last.value))?.epochOffset ?? begin);
    this.offset = named > begin && named < end ? named : begin;
    const pages: LoggedMessage[][] = [];
    for (let from = -1; from < this.offset && this.offset < end;) {
      from = this.offset;
      pages.push(await this.next(signal));
    }
    return pages.flat();
  }

  /** Waits some seconds for more. */
  async next(signal: AbortSignal): Promise<LoggedMessage[]> {
    const messages: LoggedMessage[] = [];
    for (const { offset, value } of await this.#log.read(this.offset, signal)) {
      const message = this.#decode(value);
      const whole = message && this.#assembler.add({ offset, bytes: value.length, message });
      if (whole !== undefined) {
        messages.push(whole);
      }
      this.skipped += Number(message === undefined);
      this.offset = offset + 1;
    }
    return messages;
  }
}
