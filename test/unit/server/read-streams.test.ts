/** Many reads of changes on one stream. */
import { expect, test, vi } from 'vitest';
import { EMPTY_BYTES } from '../../../src/base/bytes.ts';
import { RpcStatus } from '../../../src/env/net.ts';
import { TypedStream } from '../../../src/rpc/call.ts';
import { changesMethods } from '../../../src/rpc/services/changes.ts';
import { NO_PAGE } from '../../../src/server/service/changes-wire.ts';
import { ReadStreams } from '../../../src/server/service/read-streams.ts';
import { FakeStream } from './fake-stream.ts';
import { Callers } from '../../../src/server/callers/callers.ts';
import { ManualClock } from '../../support/manual-clock.ts';
import { stub } from '../../support/stubs.ts';

const { request, reply, path } = changesMethods.readMany;
const READ = { startKey: EMPTY_BYTES, openTs: '1', afterTs: '1', afterNumber: 0, waitMs: 0 };

function asked(...ids: number[]) {
  const answers: (() => void)[] = [];
  const close = vi.fn();
  const run = (_name: string, _read: unknown, _arrival: unknown, respond: (page: unknown, ticket: unknown) => void) =>
    answers.push(() => respond({ ...NO_PAGE, throughTs: '7' }, { close }));
  const streams = new ReadStreams(stub({ callers: new Callers(new ManualClock()), run }));
  const stream = new FakeStream((bytes) => reply.decode(bytes));
  streams.serve(new TypedStream(stream, { in: request, out: reply, path }), {
    peer: 'test',
    metadata: {},
    timeoutMs: undefined,
  });
  for (const id of ids) {
    stream.onMessage(request.encode({ id, read: READ, timeoutMs: 0, more: [] }));
  }
  return { streams, stream, answers, close };
}

test('a read that waits holds up no other, and a stop waits for both', () => {
  const { streams, stream, answers } = asked(1, 2);
  answers[1]?.();
  streams.end();
  expect(stream.ended).toBe(false);
  answers[0]?.();
  expect([stream.sent.map(({ id }) => id), stream.ended]).toEqual([[2, 1], true]);
});

test('a page stays charged until its client has taken it', () => {
  const { stream, answers, close } = asked(1);
  stream.isFull = true;
  answers[0]?.();
  expect(close).not.toHaveBeenCalled();
  stream.onDrain();
  expect(close).toHaveBeenCalledOnce();
});

test('a request without a read breaks the stream', () => {
  const { stream } = asked();
  stream.onMessage(request.encode({ id: 1, timeoutMs: 0, more: [] }));
  expect(stream.canceled?.status).toBe(RpcStatus.INVALID_ARGUMENT);
});

test('a request with too many further reads breaks the stream', () => {
  const { stream, answers } = asked();
  const read = { id: 1, read: READ, timeoutMs: 0 };
  stream.onMessage(request.encode({ ...read, more: Array.from({ length: 65 }, () => read) }));
  expect([stream.canceled?.status, answers]).toEqual([RpcStatus.INVALID_ARGUMENT, []]);
});
