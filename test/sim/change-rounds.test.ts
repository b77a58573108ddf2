/** A busy reader of changes makes few calls, and an idle one gets each change immediately. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { connectWith } from '../../src/client/connect.ts';
// A module that is loaded on demand would not arrive in virtual time.
import '../../src/client/group/start-task.ts';
import { ReadRequest } from '../../src/gen/braid/changes/v1/changes.ts';
import { all } from '../../src/index.ts';
import { changesMethods } from '../../src/rpc/services/changes.ts';
import { type Numbers, numbersOf } from '../support/txn-progress.ts';
import { CalmCluster } from './calm-cluster.ts';
import { interceptSends } from './intercepted-net.ts';

const PREFIXES = [...'abcdefgh'];
const WRITERS = 16;

interface Setup {
  readonly calm: CalmCluster;
  readonly reader: Numbers;
  /** Returns how many messages and reads of regions the reader has sent since the last call. */
  readonly sent: () => { messages: number; reads: number };
  /** Call it with each change. */
  readonly see: (key: string, value: unknown) => void;
  /** Puts the next number of a writer. `seen` resolves to the time that the reader has got it after the writer's answer. */
  readonly put: (writer: number) => Promise<{ seen: Promise<number> }>;
}

const scenario = (script: (setup: Setup) => Promise<void>): Promise<void> =>
  CalmCluster.run(PREFIXES.slice(1), async (calm) => {
    const { core } = await calm.cluster.connect('client-2');
    let counts = { messages: 0, reads: 0 };
    const net = interceptSends(core.env.net, changesMethods.readMany.path, ({ message }) => {
      counts.messages++;
      counts.reads += 1 + changesMethods.readMany.request.decode(message).more.length;
      return false;
    });
    const { clock } = core.env;
    const db = numbersOf(calm.db);
    const numbers = new Map<string, number>();
    const awaited = new Map<string, { value: number; resolve: (atMs: number) => void }[]>();
    await script({
      calm,
      reader: numbersOf(await connectWith({ ...core.env, net }, { pd: core.options.pd })),
      sent: () => ([counts, (counts = { messages: 0, reads: 0 })] as const)[0],
      see: (key, value) => {
        const next = awaited.get(key)?.shift();
        expect(value).toBe(next?.value);
        next?.resolve(clock.monoMs());
      },
      put: async (writer) => {
        const key = `${PREFIXES[writer % PREFIXES.length]}/${writer}`;
        const value = numbers.set(key, (numbers.get(key) ?? 0) + 1).get(key)!;
        const { promise, resolve } = Promise.withResolvers<number>();
        awaited.getOrInsert(key, []).push({ value, resolve });
        await db.put(key, value);
        const answeredMs = clock.monoMs();
        return { seen: promise.then((atMs) => atMs - answeredMs) };
      },
    });
  });

async function watch({ reader, see }: Setup) {
  const changes = reader.watch(all());
  await changes.ready;
  void (async () => {
    for await (const change of changes) {
      see(change.key as string, change.type === 'put' && change.value);
    }
  })();
  return changes;
}

const subscribe =
  (options: { group?: string }) =>
  async ({ calm, reader, see, put }: Setup) => {
    await calm.admin.streams.create('all', { range: all() });
    await reader.subscribe({ stream: 'all', ...options }, (change) => {
      see(change.key as string, change.type === 'put' && change.value);
    }).ready;
    await Promise.all(PREFIXES.map(async (_, writer) => (await put(writer)).seen));
  };

/** Returns the delays of all changes. */
async function write({ put }: Setup, writers: number, puts: number, awaitsReader = false): Promise<number[]> {
  const delays: Promise<number>[] = [];
  const run = async (_: unknown, writer: number) => {
    for (let n = 0; n < puts; n++) {
      const { seen } = await put(writer);
      delays.push(seen);
      await (awaitsReader ? seen : undefined);
    }
  };
  await Promise.all(Array.from({ length: writers }, run));
  return Promise.all(delays);
}

test.each<[string, (setup: Setup) => Promise<unknown>]>([
  ['a watch', watch],
  ['a reader of a stream', subscribe({})],
  ['a task group', subscribe({ group: 'workers' })],
])('%s makes at most one call for ten commits under load, and is not delayed afterwards', (_, start) =>
  scenario(async (setup) => {
    await start(setup);
    await write(setup, WRITERS, 20);
    setup.sent();
    const delays = await write(setup, WRITERS, 50);
    const { messages, reads } = setup.sent();
    expect(reads).toBeLessThanOrEqual(delays.length / 10);
    expect(messages).toBeLessThanOrEqual(delays.length / 40);
    expect(Math.max(...delays)).toBeLessThan(120);
    await setup.calm.sleep(150);
    const idle = await write(setup, 1, 60, true);
    expect(Math.max(...idle)).toBeLessThan(5);
  }),
);

test('writers that wait for the reader lose little time to its rounds', () =>
  scenario(async (setup) => {
    await watch(setup);
    const delays = await write(setup, WRITERS, 100, true);
    expect(delays.filter((ms) => ms > 20).length).toBeLessThan(delays.length / 25);
  }));

test('a store of 0.15.0 gets one read in each message', () =>
  scenario(async (setup) => {
    const { decode } = ReadRequest;
    const older = vi.spyOn(ReadRequest, 'decode');
    older.mockImplementation((...input) => ({ ...decode(...input), joinsRounds: undefined }));
    onTestFinished(() => older.mockRestore());
    await watch(setup);
    await write(setup, WRITERS, 30);
    const { messages, reads } = setup.sent();
    expect([messages, messages > WRITERS * 3]).toEqual([reads, true]);
  }));
