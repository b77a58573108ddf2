/** All reads of changes from one store share one stream: a call for each page would cost more than the page. */
import { type Channel, RpcError, RpcStatus } from '../../env/net.ts';
import { MORE_READS_MAX } from '../../meta/capture.ts';
import { openStream, type TypedStream } from '../../rpc/call.ts';
import type { ReplyOf, RequestOf } from '../../rpc/method.ts';
import { changesMethods } from '../../rpc/services/changes.ts';

type Page = ReplyOf<typeof changesMethods.read>;
type Request = RequestOf<typeof changesMethods.readMany>;
type Reply = ReplyOf<typeof changesMethods.readMany>;
type Stream = TypedStream<Request, Reply>;

/** Rejects with RpcError. The store answers by the deadline, or the channel is closed when it is found silent. */
export type ReadPage = (read: RequestOf<typeof changesMethods.read>, timeoutMs: number) => Promise<Page>;

/** The stream is opened by the first read, and by the next one after its end. */
export function readsOnStream(channel: Channel): ReadPage {
  const waiting = new Map<number, { resolve(page: Page): void; reject(cause: RpcError): void }>();
  let stream: Stream | undefined;
  let lastId = 0;
  /** The reads of this turn, once the store has shown that it takes several in one message. */
  let unsent: Request['more'] | undefined;
  const flush = (): void => {
    const first = unsent?.shift();
    if (first !== undefined) {
      stream?.send({ ...first, more: unsent?.splice(0) ?? [] });
    }
  };
  const open = (): Stream => {
    const opened = openStream(channel, changesMethods.readMany, { isDirect: true, isPaced: true });
    const onPage = ({ id, page }: Reply['more'][number]): void => {
      if (page === undefined) {
        opened.cancel(RpcStatus.INTERNAL, `reply ${id} has no page`);
      } else {
        unsent ??= page.isInRound === true ? [] : undefined;
        waiting.get(id)?.resolve(page);
        waiting.delete(id);
      }
    };
    opened.onMessage = (reply) => {
      onPage(reply);
      reply.more.forEach(onPage);
    };
    opened.onEnd = ({ status, message }) => {
      stream = unsent = undefined;
      // An orderly end says nothing against the connection, on which writes may still be answered.
      const cause =
        status === RpcStatus.OK
          ? new RpcError(RpcStatus.CANCELLED, 'the store ended the stream')
          : new RpcError(status, message);
      for (const read of waiting.values()) {
        read.reject(cause);
      }
      waiting.clear();
    };
    return opened;
  };
  return (read, timeoutMs) =>
    new Promise((resolve, reject) => {
      stream ??= open();
      waiting.set(++lastId, { resolve, reject });
      if (unsent === undefined) {
        stream.send({ id: lastId, read, timeoutMs, more: [] });
      } else if (unsent.push({ id: lastId, read, timeoutMs }) === 1) {
        void Promise.resolve().then(flush);
      } else if (unsent.length > MORE_READS_MAX) {
        flush();
      }
    });
}
