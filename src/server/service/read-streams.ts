/** Changes/ReadMany: all reads of one client on one stream, each the credit for one page, answered in any order. */
import { bytesIn } from '../../codec/batch/generated.ts';
import type { FurtherPage, FurtherRead, ReadManyReply, ReadManyRequest } from '../../gen/braid/changes/v1/changes.ts';
import { RpcStatus, type ServerCall } from '../../env/net.ts';
import { CHANGE_PAGE_BYTES, MORE_READS_MAX } from '../../meta/capture.ts';
import type { TypedStream } from '../../rpc/call.ts';
import type { Ticket } from '../callers/ticket.ts';
import type { CallRunner } from './call-runner.ts';
import { StreamClient } from './stream-client.ts';

/** Reads of one stream that wait. More break it: its client keeps to no limit. */
const WAITING_MAX = 131_072;

interface Answer extends FurtherPage {
  readonly ticket: Ticket;
}

export class ReadStreams {
  readonly #calls: Pick<CallRunner, 'callers' | 'run'>;
  /** For each open stream, what ends it if it is done. */
  readonly #open: Set<() => void> = new Set();
  #isEnding = false;

  constructor(calls: Pick<CallRunner, 'callers' | 'run'>) {
    this.#calls = calls;
  }

  serve(stream: TypedStream<ReadManyReply, ReadManyRequest>, call: ServerCall): void {
    const { callers } = this.#calls;
    const reader = new StreamClient(callers, stream, call);
    let waiting = 0;
    let isHalfClosed = false;
    const endIfDone = (): void => {
      if (waiting === 0 && (isHalfClosed || this.#isEnding) && this.#open.delete(endIfDone)) {
        stream.end();
      }
    };
    this.#open.add(endIfDone);
    const send = ({ id, page, ticket }: Answer, more: Answer[]): void => {
      const isBlocked = !stream.send({ id, page, more });
      waiting -= 1 + more.length;
      reader.noteSent(ticket, isBlocked);
      more.forEach((other) => reader.noteSent(other.ticket, isBlocked));
      if (isBlocked) {
        stream.pause();
      }
      endIfDone();
    };
    const round: Answer[] = [];
    let roundBytes = 0;
    const sendRound = (): void => {
      const first = round.shift();
      roundBytes = 0;
      return first && send(first, round.splice(0));
    };
    const addToRound = (answer: Answer): void => {
      if (round.push(answer) === 1) {
        queueMicrotask(sendRound);
      }
      roundBytes += answer.ticket.heldBytes;
      if (roundBytes >= CHANGE_PAGE_BYTES) {
        sendRound();
      }
    };
    const start = ({ id, read, timeoutMs }: FurtherRead): void => {
      if (read === undefined) {
        stream.cancel(RpcStatus.INVALID_ARGUMENT, `request ${id} does not say what to read`);
      } else if (++waiting > WAITING_MAX) {
        stream.cancel(RpcStatus.RESOURCE_EXHAUSTED, `more than ${WAITING_MAX} reads of this stream are waiting`);
      } else {
        const nowMs = callers.clock.monoMs();
        const arrival = { client: reader.client, nowMs, timeoutMs: timeoutMs || undefined, bytes: bytesIn(read) };
        this.#calls.run('ChangesRead', read, arrival, (page, ticket) =>
          page.isInRound === true ? addToRound({ id, page, ticket }) : send({ id, page, ticket }, []),
        );
      }
    };
    stream.onMessage = (request) => {
      if (request.more.length > MORE_READS_MAX) {
        stream.cancel(
          RpcStatus.INVALID_ARGUMENT,
          `request ${request.id} has more than ${MORE_READS_MAX} further reads`,
        );
        return;
      }
      start(request);
      request.more.forEach(start);
    };
    stream.onDrain = () => {
      reader.noteDrained();
      stream.resume();
    };
    stream.onHalfClose = () => {
      isHalfClosed = true;
      endIfDone();
    };
    stream.onEnd = () => {
      this.#open.delete(endIfDone);
      reader.close();
    };
  }

  /** Every stream ends behind its last answer, later ones too: a store that is opened anew has a service of its own. */
  end(): void {
    this.#isEnding = true;
    for (const endIfDone of this.#open) {
      endIfDone();
    }
  }
}
