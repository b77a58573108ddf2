/** Changes/ReadMany: all reads of one client on one stream, each the credit for one page, answered in any order. */
import type { ReadManyReply, ReadManyRequest, ReadReply, ReadRequest } from '../../gen/braid/changes/v1/changes.ts';
import { RpcStatus } from '../../env/net.ts';
import type { TypedStream } from '../../rpc/call.ts';
import { busyReply } from './changes-wire.ts';
import type { Respond, CallInfo } from './wire-access.ts';

/** Reads of one stream that wait. More break it: its client keeps to no limit. */
const WAITING_MAX = 131_072;

type Reader = Pick<CallInfo, 'role' | 'caller'>;

export type ReadPage = (
  request: ReadRequest,
  timeoutMs: number | undefined,
  respond: Respond<ReadReply>,
  reader: Reader,
) => void;

export class ReadStreams {
  readonly #read: ReadPage;
  readonly #unreadBytesMax: number;
  /** For each open stream, what ends it if it is done. */
  readonly #open: Set<() => void> = new Set();
  #isEnding = false;

  /** @param unreadBytesMax a client that has not taken so much gets no further pages, but is told to ask again */
  constructor(read: ReadPage, unreadBytesMax: number) {
    this.#unreadBytesMax = unreadBytesMax;
    this.#read = read;
  }

  serve(stream: TypedStream<ReadManyReply, ReadManyRequest>, reader: Reader): void {
    let waiting = 0;
    let isHalfClosed = false;
    const endIfDone = (): void => {
      if (waiting === 0 && (isHalfClosed || this.#isEnding) && this.#open.delete(endIfDone)) {
        stream.end();
      }
    };
    this.#open.add(endIfDone);
    stream.onMessage = ({ id, read, timeoutMs }) => {
      if (read === undefined) {
        stream.cancel(RpcStatus.INVALID_ARGUMENT, `request ${id} does not say what to read`);
      } else if (++waiting > WAITING_MAX) {
        stream.cancel(RpcStatus.RESOURCE_EXHAUSTED, `more than ${WAITING_MAX} reads of this stream are waiting`);
      } else {
        this.#read(
          read,
          timeoutMs === 0 ? undefined : timeoutMs,
          (page) => {
            waiting--;
            const isClogged = stream.bufferedBytes > this.#unreadBytesMax;
            if (
              !stream.send({ id, page: isClogged ? busyReply('the client has not read the earlier pages yet') : page })
            ) {
              stream.pause();
            }
            endIfDone();
          },
          reader,
        );
      }
    };
    stream.onDrain = () => stream.resume();
    stream.onHalfClose = () => {
      isHalfClosed = true;
      endIfDone();
    };
    stream.onEnd = () => this.#open.delete(endIfDone);
  }

  /** Every stream ends behind its last answer, later ones too: a store that is opened anew has a service of its own. */
  end(): void {
    this.#isEnding = true;
    for (const endIfDone of this.#open) {
      endIfDone();
    }
  }
}
