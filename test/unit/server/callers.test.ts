/** How a store shares its time, its memory and its slots among callers. */
import { EventEmitter } from 'node:events';
import * as fc from 'fast-check';
import { beforeEach, describe, expect, test, vi } from 'vitest';
import { KIB, MIB } from '../../../src/base/units.ts';
import type { Caller, ServerCall } from '../../../src/env/net.ts';
import { CLIENT_ID_METADATA } from '../../../src/rpc/client-id.ts';
import { ConnectionShares } from '../../../src/rpc/grpc/connection-shares.ts';
import { Callers } from '../../../src/server/callers/callers.ts';
import { reportCallers } from '../../../src/server/callers/report.ts';
import { type Grant, SLICE_US, type WorkKind } from '../../../src/server/callers/scheduler.ts';
import { Ticket } from '../../../src/server/callers/ticket.ts';
import { ManualClock } from '../../support/manual-clock.ts';
import { numbered, stub } from '../../support/stubs.ts';

let clock: ManualClock;
let callers: Callers;
beforeEach(() => {
  clock = new ManualClock();
  callers = new Callers(clock);
});

const connect = (peer: string, more: Partial<ServerCall> = {}, transport = {}) =>
  callers.connect({ peer, metadata: {}, timeoutMs: undefined, ...more }, { abort: () => {}, ...transport });
const ticketOf = (client = connect('a'), timeoutMs?: number) =>
  new Ticket(callers, stub({}), { client, nowMs: clock.monoMs(), timeoutMs, bytes: 100 }, 0);
const pass = (ms: number) => clock.settle(new Promise<void>((resolve) => void clock.setTimer(ms, resolve, 'test')));

test('a caller is a user with TLS, and otherwise a client', () => {
  const metadata = { [CLIENT_ID_METADATA]: 'app\u001b#1' };
  const as = (name: string, role: Caller['role']) => ({ metadata, caller: stub<Caller>({ name, role }) });
  expect(
    [{}, { metadata }, as('shop', 'user'), as('ada', 'admin')].map((call) => connect('h:1', call).account.name),
  ).toEqual(['h:1', 'app_#1', 'shop', 'ada (app_#1)']);
});

describe('the scheduler', () => {
  let started: string[];
  beforeEach(() => void (started = []));
  const submit = (name: string, count: number, costUs: number, kind: WorkKind = 'read', finishes = true) => {
    const start = (grant: Grant) => {
      started.push(kind === 'keepAlive' ? kind : name);
      return finishes ? callers.scheduler.finish(grant) : undefined;
    };
    numbered(count, () =>
      callers.scheduler.submit(connect(name).account.flow, kind, { start }, costUs, clock.monoMs()),
    );
  };

  test('starts one slice in each turn, and gives all of them to a lone caller without a pause', async () => {
    submit('a', 100, SLICE_US / 4);
    expect(started).toHaveLength(4);
    await clock.step();
    expect(started).toHaveLength(8);
    await clock.runAll();
    expect([started.length, clock.monoMs()]).toEqual([100, 0]);
  });

  test('shares work and not calls', async () => {
    submit('a', 1_000, 1_000);
    submit('b', 10_000, 50);
    await clock.runAll();
    const count = started.slice(0, 2_100).filter((name) => name === 'a').length;
    expect(count).toBeCloseTo(100, -1);
  });

  test('lets a light caller and a keep-alive pass a backlog', () => {
    submit('a', 100, SLICE_US);
    submit('b', 1, 10);
    submit('a', 1, 10, 'keepAlive');
    expect(started).toEqual(['a', 'b', 'keepAlive']);
  });

  test('limits the writes in flight, but those that never finish do not block their caller', async () => {
    submit('a', 20, 1_000, 'write', false);
    await pass(50);
    expect(started).toHaveLength(16);
    await pass(200);
    expect(started).toHaveLength(20);
  });

  test('starts one huge write at a time, even if each takes seconds', async () => {
    submit('a', 2, 100_000, 'write', false);
    await pass(5_000);
    expect(started).toHaveLength(1);
  });

  test('does not read a stream while its caller has much queued', async () => {
    const setPaused = vi.fn();
    const client = connect('a', {}, { setPaused });
    numbered(4, () => ticketOf(client).submit('write', SLICE_US, 1, 4 * MIB, () => started.push('write')));
    callers.requests.decodeInTurn(client, MIB, 0, () => started.push('decode'));
    await clock.runAll();
    expect([started.indexOf('decode'), setPaused.mock.calls]).toEqual([4, [[true], [false]]]);
  });
});

describe('the memory for replies', () => {
  const exhaust = (client = connect('a')) => numbered(100, () => ticketOf(client)).filter((one) => one.tryTake(MIB));

  test('of one caller leaves some for its small reads and for others', () => {
    expect(exhaust()).toHaveLength(33);
    expect([ticketOf().tryTake(KIB), exhaust(connect('b')).length]).toEqual([true, 17]);
  });

  test('is awaited until a reply is sent, the deadline passes or the client goes', async () => {
    const [first] = exhaust();
    const tickets = [ticketOf(), ticketOf(connect('a'), 100), ticketOf()];
    const outcomes = Promise.allSettled(tickets.map((one) => one.take(MIB)));
    tickets[2]!.client.close();
    first!.close();
    expect((await clock.settle(outcomes)).map(({ status }) => status)).toEqual(['fulfilled', 'rejected', 'rejected']);
    expect(clock.monoMs()).toBe(100);
  });

  test('is taken from a client that has not read a large reply for long, if another needs it', async () => {
    const stalled: Ticket = ticketOf(connect('a', {}, { abort: () => stalled.close() }));
    stalled.tryTake(100 * MIB);
    stalled.noteAnswered(0);
    await expect(clock.settle(ticketOf(connect('b'), 1_000).take(20 * MIB))).rejects.toThrow('memory');
    await pass(30_000);
    await clock.settle(ticketOf(connect('b'), 1_000).take(20 * MIB));
    expect(callers.replies.usedBytes).toBe(20 * MIB);
  });

  test('is bounded, and reads that grow page by page all finish', () =>
    fc.assert(
      fc.property(
        fc.array(
          fc.tuple(
            fc.constantFrom('a', 'b', 'c'),
            fc.array(fc.integer({ min: 1, max: 8 * MIB }), { maxLength: 16, size: 'max' }),
          ),
          { maxLength: 40, size: 'max' },
        ),
        async (reads) => {
          await Promise.all(
            reads.map(async ([name, pages]) => {
              const ticket = ticketOf(connect(name));
              for (const bytes of pages) {
                await ticket.take(bytes);
                // The pool with the page that has filled it, the other oversized replies, and the largest one.
                expect(callers.replies.usedBytes).toBeLessThan((80 + 64 + 128) * MIB);
              }
              ticket.close();
            }),
          );
          expect(callers.replies.usedBytes).toBe(0);
        },
      ),
    ));
});

describe('the clients of one user', () => {
  const caller = stub<Caller>({ name: 'shop', role: 'user' });
  const clientOf = (id: string) => connect(id, { caller });
  const countOf = (tries: number, take: () => boolean) => numbered(tries, take).filter(Boolean).length;

  /** Takes all the memory that the client gets for small replies, and releases it if the client is dropped. */
  function hold(id: string, sendProgress: () => number | undefined, replies = 2_000) {
    const abort = vi.fn((): void => tickets.forEach((one) => one.close()));
    const client = connect(id, { caller, sendProgress }, { abort });
    const tickets: Ticket[] = numbered(replies, () => ticketOf(client)).filter((one) => one.tryTake(64 * KIB));
    return abort;
  }

  /** Returns a read that waits for a minute, because its client already has an oversized reply. */
  function waitAs(id: string) {
    ticketOf(clientOf(id)).tryTake(20 * MIB);
    return expect(clock.settle(ticketOf(clientOf(id)).take(20 * MIB))).rejects.toThrow('memory');
  }

  test('each have a share of the requests and scan streams, and together leave a quarter', () => {
    const ids = ['a', 'b', 'c'];
    const submit = (id: string) => ticketOf(clientOf(id)).submit('write', 1, 0, MIB, () => {});
    expect(ids.map((id) => countOf(100, () => submit(id)))).toEqual([32, 16, 0]);
    expect(ids.map((id) => countOf(600, () => callers.takeScanStream(clientOf(id))))).toEqual([256, 128, 0]);
  });

  test('read small and oversized replies while one of them is frozen', () => {
    hold('frozen', () => 0);
    const takes = (id: string) => [20 * MIB, 64 * KIB].map((bytes) => ticketOf(clientOf(id)).tryTake(bytes));
    expect([...takes('frozen'), ...takes('other')]).toEqual([false, false, true, true]);
  });

  test('together leave oversized replies to other users', () => {
    const taken = numbered(9, (i) => ticketOf(clientOf(`c${i}`)).tryTake(20 * MIB)).filter(Boolean);
    expect([taken.length, ticketOf().tryTake(20 * MIB)]).toEqual([2, true]);
  });

  test('lose a stalled connection only when another waits, and only if it holds much', async () => {
    const aborts = [hold('small', () => 0, 16), hold('frozen', () => 0)];
    await waitAs('frozen');
    expect(aborts.map(({ mock }) => mock.calls.length)).toEqual([0, 0]);
    await waitAs('other');
    expect(aborts.map(({ mock }) => mock.calls.length)).toEqual([0, 1]);
  });

  test.each([
    ['is slow', () => Math.floor(clock.monoMs() / 2_900)],
    ['has nothing to send yet', () => undefined],
  ])('keep a connection that %s', async (_, progress) => {
    const abort = hold('slow', progress);
    await waitAs('other');
    expect(abort).not.toHaveBeenCalled();
  });
});

test('each caller has a share of the scan streams', () => {
  const open = (name: string) => numbered(600, () => connect(name)).filter((one) => callers.takeScanStream(one));
  const first = open('a');
  expect([first.length, open('b').length]).toEqual([256, 128]);
  first.forEach((client) => client.close());
  expect(open('b')).toHaveLength(128);
});

test('a caller with all connections loses its newest one to another caller', () => {
  const shares = new ConnectionShares();
  const held = numbered(5, () => Object.assign(new EventEmitter(), { destroy: vi.fn() }));
  held.forEach((one) => shares.add('a', one));
  expect([shares.makeRoomFor('a'), shares.makeRoomFor('b')]).toEqual([false, true]);
  expect(held.map(({ destroy }) => destroy.mock.calls.length)).toEqual([0, 0, 0, 0, 1]);
});

test('the report has recent rates, busiest first, and forgets callers that have gone', async () => {
  const tickets = ['a', 'b', 'b', 'b'].map((name) => ticketOf(connect(name)));
  tickets.forEach((one) => one.submit('read', 10, 1, 100, () => {}));
  await pass(2_000);
  expect(reportCallers(callers).callers).toMatchObject([
    { name: 'b', workShare: 0.75, callsPerSecond: 1.5, receivedBytesPerSecond: 150, openCalls: 3 },
    { name: 'a', workShare: 0.25 },
  ]);
  tickets.forEach((one) => one.close());
  tickets[0]!.client.close();
  await pass(60_000);
  expect(reportCallers(callers).callers).toMatchObject([{ name: 'b', callsPerSecond: 0, memoryBytes: 0 }]);
});
