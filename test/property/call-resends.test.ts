/** A call of the SDK that is sent again keeps its first deadline, both in the client and in what it tells the server. */
import { expect, test } from 'vitest';
import { connectWith } from '../../src/client/connect.ts';
import { TIMEOUT_MS_DEFAULT } from '../../src/client/core/defaults.ts';
import { BATCH_METHOD } from '../../src/client/core/wire.ts';
import type { Braid } from '../../src/client/kv/kv.ts';
import { decodeBatchRequest } from '../../src/codec/batch-commands.ts';
import { sleep } from '../../src/env/clock.ts';
import { type Net, RpcError, RpcStatus } from '../../src/env/net.ts';
import type { Context } from '../../src/gen/kvrpcpb.ts';
import { BraidError, range } from '../../src/index.ts';
import { DENIED } from '../../src/rpc/roles.ts';
import { pdMethods } from '../../src/rpc/services/pd.ts';
import { CALLS as STORE_CALLS } from '../../src/server/service/calls.ts';
import { CalmCluster } from '../sim/calm-cluster.ts';
import { interceptSends } from '../sim/intercepted-net.ts';
import { type AdminCall, adminCalls, ENDLESS_CALLS, GROUP, loadLazyModules } from '../support/admin-calls.ts';

const OPTIONS = { timeoutMs: 900 };
const BREAK_AFTER_MS = 300;
/** The client's timers are rounded up. */
const SLACK_MS = 50;
const KEYS = range('j', 'l');

/** These have no deadline for their whole duration, or send nothing to a store. A new method must be added here or to the table. */
type Others =
  | 'watch'
  | 'watchKey'
  | 'changes'
  | 'subscribe'
  | 'lock'
  | 'election'
  | 'lease'
  | 'locate'
  | 'regions'
  | 'sub'
  | 'with'
  | 'withCodec'
  | 'admin'
  | 'close'
  | 'destroy';
type Method = {
  [Name in keyof Braid & string]: Braid[Name] extends (...args: never[]) => unknown ? Name : never;
}[keyof Braid & string];

const CALLS: Record<Exclude<Method, Others>, (db: Braid) => Promise<unknown>> = {
  get: (db) => db.get('k', OPTIONS),
  getMany: (db) => db.getMany(['j', 'k'], OPTIONS),
  has: (db) => db.has('k', OPTIONS),
  ttl: (db) => db.ttl('k', OPTIONS),
  count: (db) => db.count(KEYS, OPTIONS),
  scan: (db) => db.scan(KEYS, OPTIONS).toArray(),
  page: (db) => db.page(KEYS, { ...OPTIONS, limit: 2 }),
  put: (db) => db.put('k', 'v', OPTIONS),
  delete: (db) => db.delete('k', OPTIONS),
  compareAndSwap: (db) => db.compareAndSwap('k', { ...OPTIONS, expected: 'v', value: 'w' }),
  update: (db) => db.update('k', () => 'v', OPTIONS),
  increment: (db) => db.increment('k', 1, OPTIONS),
  touch: (db) => db.touch('k', 60_000, OPTIONS),
  writeMany: (db) => db.writeMany([{ type: 'put', key: 'k', value: 'v' }], OPTIONS),
  deleteRange: (db) => db.deleteRange(KEYS, OPTIONS),
  tryLock: (db) => db.tryLock('k', OPTIONS),
  snapshot: async (db) => (await db.snapshot(OPTIONS)).get('k'),
  transaction: (db) => db.transaction((tx) => tx.put('k', 'v'), { ...OPTIONS, details: true }),
};

/** @param take returns true if the attempt is not to be sent. `lose` breaks its stream, or fails its unary call. */
function interceptAttempts(
  net: Net,
  take: (kind: string, context: Context | undefined, lose: () => void) => boolean,
): Net {
  const dial: Net['dial'] = (address) => {
    const channel = net.dial(address);
    const unary = channel.unary.bind(channel);
    channel.unary = (path, request, options) =>
      new Promise((resolve, reject) => {
        const method = Object.values(STORE_CALLS).find((row) => row.method?.path === path)?.method;
        const lose = () => reject(new RpcError(RpcStatus.UNAVAILABLE, 'connection reset'));
        if (!take(path, method?.request.decode(request).context, lose)) {
          resolve(unary(path, request, options));
        }
      });
    return channel;
  };
  return interceptSends({ ...net, dial }, BATCH_METHOD, ({ message, breakStream }) => {
    const { $case, value } = decodeBatchRequest(message).requests[0]!.cmd!;
    return take($case, (value as { context?: Context }).context, breakStream);
  });
}

test('every call ends at its deadline if its first attempt is lost and its second is not answered', () =>
  CalmCluster.run(
    ['b'],
    async (calm) => {
      const { env, options } = (await calm.cluster.connect('client-2')).core;
      const { clock } = env;
      for (const [name, call] of Object.entries(CALLS)) {
        let command: string | undefined;
        /** When the store would give up on each attempt. */
        const deadlinesMs: number[] = [];
        let isConnected = false;
        const net = interceptAttempts(env.net, (kind, context, lose) => {
          if (!isConnected || (context?.regionId ?? 0) === 0 || kind !== (command ??= kind)) {
            return false;
          }
          if (deadlinesMs.push(clock.monoMs() + context!.maxExecutionDurationMs) === 1) {
            void calm.sleep(BREAK_AFTER_MS).then(lose);
          }
          return true;
        });
        const db = await connectWith({ ...env, net }, { pd: options.pd, ...OPTIONS });
        await db.get('k');
        isConnected = true;
        // The requests for a lock serve all contenders of a client, so they have their own deadlines.
        const latestMs = name === 'tryLock' ? Infinity : clock.monoMs() + OPTIONS.timeoutMs + SLACK_MS;
        const end = await Promise.race([
          call(db).then(
            () => 'answered',
            () => 'failed',
          ),
          calm.sleep(OPTIONS.timeoutMs + SLACK_MS).then(() => 'still waiting'),
        ]);
        expect.soft(end, name).toBe('failed');
        expect.soft(deadlinesMs[1] ?? Infinity, `the second attempt of ${name}`).toBeLessThan(latestMs);
        db.destroy();
      }
    },
    { redirectsSdk: false },
  ));

test('a call ends at its deadline if its timestamp is lost, and the next one is not answered', () =>
  CalmCluster.run(['b'], async (calm) => {
    const { env, options } = (await calm.cluster.connect('client-2')).core;
    for (const name of ['snapshot', 'transaction'] as const) {
      let attempts = 0;
      const net = interceptSends(env.net, pdMethods.tso.path, ({ breakStream }) => {
        if (++attempts === 1) {
          void calm.sleep(BREAK_AFTER_MS).then(breakStream);
        }
        return true;
      });
      const db = await connectWith({ ...env, net }, { pd: options.pd });
      const startMs = env.clock.monoMs();
      await expect(CALLS[name](db)).rejects.toBeInstanceOf(BraidError);
      expect.soft(env.clock.monoMs() - startMs, name).toBeLessThan(OPTIONS.timeoutMs + SLACK_MS);
      expect.soft(attempts, name).toBe(2);
      db.destroy();
    }
  }));

/** The last check of a wait may take this much longer, so that its error can say what is missing. */
const LAST_CHECK_MS = 1_000;

function limitMsOf(name: string): number {
  // The timeout of this wait is that of the operator. Each of its requests has at least the timeout of the client.
  if (name === 'waitOperator') {
    return TIMEOUT_MS_DEFAULT;
  }
  return OPTIONS.timeoutMs + (name.startsWith('wait.') ? LAST_CHECK_MS : 0);
}

test.each([
  { when: 'the new leader is found late and does not answer', discoveryMs: 300, abortMs: undefined },
  { when: 'the new leader is found after the deadline', discoveryMs: 1_900, abortMs: undefined },
  { when: 'it is aborted during the search for the leader', discoveryMs: 500, abortMs: 400 },
])('every call of the admin client ends in time if $when', async ({ discoveryMs, abortMs }) => {
  await loadLazyModules();
  await CalmCluster.run(['b'], async (calm) => {
    const { env, options } = (await calm.cluster.connect('client-2')).core;
    const { clock } = env;
    const check = async (name: string, call: AdminCall) => {
      const deadlinesMs: number[] = [];
      const abort = new AbortController();
      let isConnected = false;
      let startMs = 0;
      const dial: Net['dial'] = (address) => {
        const channel = env.net.dial(address);
        const unary = channel.unary.bind(channel);
        channel.unary = async (path, request, limits) => {
          if (path === pdMethods.getMembers.path || !isConnected) {
            await calm.sleep(isConnected ? discoveryMs : 0);
            return unary(path, request, limits);
          }
          if (deadlinesMs.push(clock.monoMs() + limits.timeoutMs) > 1) {
            await calm.sleep(limits.timeoutMs);
            throw new RpcError(RpcStatus.DEADLINE_EXCEEDED, 'no answer');
          }
          startMs = clock.monoMs();
          if (abortMs !== undefined) {
            void calm.sleep(abortMs).then(() => abort.abort());
          }
          await calm.sleep(BREAK_AFTER_MS);
          // After this refusal, changes are sent again too.
          throw new RpcError(RpcStatus.UNAVAILABLE, 'not leader');
        };
        return channel;
      };
      const db = await connectWith({ ...env, net: { ...env.net, dial } }, { pd: options.pd });
      isConnected = true;
      const error = await call(db.admin(), { ...OPTIONS, signal: abort.signal }).catch((cause: unknown) => cause);
      const endMs = clock.monoMs();
      await calm.sleep(discoveryMs);
      db.destroy();
      expect.soft(deadlinesMs, `${name} needs arguments in admin-calls.ts: ${String(error)}`).not.toEqual([]);
      expect.soft(error, name).toBeInstanceOf(BraidError);
      const limitMs = abortMs ?? limitMsOf(name);
      expect.soft(Math.max(endMs, ...deadlinesMs.slice(1)) - startMs, name).toBeLessThan(limitMs + SLACK_MS);
    };
    await Promise.all([...(await adminCalls(calm.admin))].map(([name, call]) => check(name, call)));
  });
});

/** This covers the start of each endless call, and a round of its loop. */
const REQUESTS_MAX = 12;
const REQUESTS_TO_PD = /^\/braid\.(admin|groups)\./;
/** A task tries to hand over its partitions and to leave its group. */
const TASK_STOP_MS = 20_000;

test.each(['abort', 'revocation'] as const)(
  'every endless call ends, whichever of its requests is sent again and meets: %s',
  async (event) => {
    await loadLazyModules();
    await CalmCluster.run(['b'], async (calm) => {
      const { env, options } = (await calm.cluster.connect('client-2')).core;
      await calm.admin.streams.create(GROUP);
      await calm.admin.groups.create(GROUP);
      const check = async (name: string, lost: number) => {
        const abort = new AbortController();
        let requests = -Infinity;
        let hasHappened = false;
        const dial: Net['dial'] = (address) => {
          const channel = env.net.dial(address);
          const unary = channel.unary.bind(channel);
          channel.unary = async (path, request, limits) => {
            if (!REQUESTS_TO_PD.test(path) || ++requests < lost) {
              return unary(path, request, limits);
            }
            if (requests === lost) {
              throw new RpcError(RpcStatus.UNAVAILABLE, 'not leader');
            }
            hasHappened = true;
            if (event === 'revocation') {
              throw new RpcError(RpcStatus.PERMISSION_DENIED, `${DENIED}the certificate has lost its rights`);
            }
            void calm.sleep(1).then(() => abort.abort());
            await sleep(env.clock, limits.timeoutMs, 'no-answer', limits.signal).catch(() => {
              throw new RpcError(RpcStatus.CANCELLED, 'canceled by the caller');
            });
            throw new RpcError(RpcStatus.DEADLINE_EXCEEDED, 'no answer');
          };
          return channel;
        };
        const db = await connectWith({ ...env, net: { ...env.net, dial } }, { pd: options.pd });
        requests = 0;
        let end = 'still running';
        void ENDLESS_CALLS[name]!(db.admin(), abort.signal).then(
          () => (end = 'returned'),
          (error: BraidError) => (end = error.code),
        );
        await calm.until(async () => hasHappened || end !== 'still running');
        await calm.sleep(name === 'groups.run' ? TASK_STOP_MS : SLACK_MS);
        const title = `${name}, request ${lost}`;
        // The signal of a task stops it once it has started. The requests before that end at the client's timeout.
        const afterAbort = name === 'groups.run' ? /^(returned|Unavailable)$/ : /^(returned|Abort)/;
        expect.soft(end, title).toMatch(event === 'abort' ? afterAbort : /^PermissionDenied$/);
        await calm.sleep(TIMEOUT_MS_DEFAULT);
        const sent = requests;
        await calm.sleep(TIMEOUT_MS_DEFAULT);
        expect.soft(requests, `${title} keeps sending`).toBe(sent);
        db.destroy();
      };
      await Promise.all(
        Object.keys(ENDLESS_CALLS).flatMap((name) =>
          // Each request of a watch is the same, and is held for long.
          Array.from({ length: name === 'documents.watch' ? 2 : REQUESTS_MAX }, (_, i) => check(name, i + 1)),
        ),
      );
    });
  },
);
