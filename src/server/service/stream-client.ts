/** The client of a stream with many calls. It keeps the replies charged while the transport has not sent them. */
import { type ByteStream, RpcStatus, type ServerCall } from '../../env/net.ts';
import type { Callers } from '../callers/callers.ts';
import type { Client } from '../callers/client.ts';
import type { Ticket } from '../callers/ticket.ts';

export class StreamClient {
  readonly client: Client;
  readonly #unsent: Ticket[] = [];

  constructor(callers: Callers, stream: Pick<ByteStream, 'cancel' | 'pause' | 'resume'>, call: ServerCall) {
    this.client = callers.connect(call, {
      abort: (reason) => stream.cancel(RpcStatus.UNAVAILABLE, reason),
      setPaused: (isPaused) => (isPaused ? stream.pause?.() : stream.resume?.()),
    });
  }

  /** Call this after a reply was given to the stream. @param isBlocked whether the stream's buffer is full now */
  noteSent(ticket: Ticket | undefined, isBlocked: boolean): void {
    if (ticket !== undefined && isBlocked && !this.client.isGone) {
      this.#unsent.push(ticket);
    } else {
      ticket?.close();
    }
  }

  noteDrained(): void {
    this.#unsent.splice(0).forEach((ticket) => ticket.close());
  }

  close(): void {
    this.client.close();
    this.noteDrained();
  }
}
