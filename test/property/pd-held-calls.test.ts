/**
 * The rules of `call-waits.test.ts` for what waits inside PD: changes in a queue, long polls and streams. The calls come from the table
 * of PD's port, so new ones are included.
 */
import { Mutex } from 'async-mutex';
import { afterEach, expect, test, vi } from 'vitest';
import { EMPTY_BYTES, utf8 } from '../../src/base/bytes.ts';
import { MIB } from '../../src/base/units.ts';
import { connectWith } from '../../src/client/connect.ts';
import {
  type ByteStream,
  type Caller,
  type Net,
  type RpcError,
  RpcStatus,
  type ServerCall,
  type ServiceTable,
} from '../../src/env/net.ts';
import { Peer, Region, Store } from '../../src/gen/metapb.ts';
import { FEATURE_LEVEL } from '../../src/meta/feature-level.ts';
import type { Method } from '../../src/rpc/method.ts';
import { adminMethods } from '../../src/rpc/services/admin.ts';
import { groupMethods } from '../../src/rpc/services/group.ts';
import { healthMethods } from '../../src/rpc/services/health.ts';
import { metaStorageMethods } from '../../src/rpc/services/meta-storage.ts';
import { pdMethods } from '../../src/rpc/services/pd.ts';
import { placementMethods } from '../../src/rpc/services/placement.ts';
import { taskGroupMethods } from '../../src/rpc/services/task-groups.ts';
import type { AccessGate } from '../../src/server/access/access-gate.ts';
import { STORE_LEVEL } from '../../src/server/transport/identity.ts';
import { CalmCluster } from '../sim/calm-cluster.ts';
import { adminCalls, GROUP, loadLazyModules } from '../support/admin-calls.ts';

/** A call that waits for nothing but PD's log is answered in this time. */
const ANSWER_MS = 150;
const POLL_MS = 1_000;
const STATUS_AFTER = {
  revocation: RpcStatus.PERMISSION_DENIED,
  deadline: RpcStatus.DEADLINE_EXCEEDED,
  disconnect: RpcStatus.CANCELLED,
  nothing: RpcStatus.OK,
};

afterEach(() => void vi.restoreAllMocks());

const requestOf = <Request, Reply>(
  { request }: Method<Request, Reply>,
  fields: NoInfer<Partial<Request>>,
): Uint8Array => request.encode({ ...request.decode(EMPTY_BYTES), ...fields });

const tableOf = ({ cluster }: CalmCluster): ServiceTable =>
  cluster.network.servicesAt(cluster.pdLeader.process!.address)!;

/** Returns a request for each method that the admin client calls. */
async function sampleRequests(calm: CalmCluster): Promise<Map<string, Uint8Array>> {
  const { env, options } = (await calm.cluster.connect('client-2')).core;
  const requests = new Map<string, Uint8Array>();
  const dial: Net['dial'] = (address) => {
    const channel = env.net.dial(address);
    const unary = channel.unary.bind(channel);
    channel.unary = (path, request, limits) => {
      requests.set(path, requests.get(path) ?? Uint8Array.from(request));
      return path === adminMethods.startReload.path
        ? Promise.reject(new Error('a running reload refuses others'))
        : unary(path, request, limits);
    };
    return channel;
  };
  const db = await connectWith({ ...env, net: { ...env.net, dial } }, { pd: options.pd });
  for (const call of (await adminCalls(calm.admin)).values()) {
    await call(db.admin(), { timeoutMs: ANSWER_MS }).catch(() => {});
  }
  db.destroy();
  return requests;
}

test('no call that waits in a queue or a long poll is served after a revocation, its deadline or a disconnect', async () => {
  await loadLazyModules();
  await CalmCluster.run(['b'], async (calm) => {
    const { admin } = calm;
    await admin.streams.create(GROUP);
    const group = await admin.groups.create(GROUP);
    const { watchDocuments } = adminMethods;
    const { read } = taskGroupMethods;
    const { updateServiceGCSafePoint: register, putStore } = pdMethods;
    const polls = new Map([
      [watchDocuments.path, requestOf(watchDocuments, { waitMs: POLL_MS })],
      [read.path, requestOf(read, { group, waitMs: POLL_MS })],
    ]);
    const requests = new Map([
      ...(await sampleRequests(calm)),
      ...polls,
      [register.path, requestOf(register, { serviceId: utf8('service'), TTL: '60' })],
      [
        putStore.path,
        requestOf(putStore, {
          store: { ...Store.decode(EMPTY_BYTES), id: 9_998, address: (await admin.stores())[0]!.address },
        }),
      ],
    ]);
    let opened: Promise<void> | undefined;
    vi.spyOn(Mutex.prototype, 'runExclusive').mockImplementation(async function (this: Mutex, change) {
      const release = await this.acquire();
      try {
        await opened;
        return await change();
      } finally {
        release();
      }
    });
    const waiting = new Set<string>();
    for (const [event, expected] of Object.entries(STATUS_AFTER)) {
      const caller = { name: 'admin', isEvicted: false };
      const closers: (() => void)[] = [];
      const statuses = new Map<string, number>();
      const handlers = [...tableOf(calm).unary].filter(([path]) => waiting.size === 0 || waiting.has(path));
      opened = calm.sleep(3 * ANSWER_MS);
      const answers = handlers.map(async ([path, handler]) => {
        const call: ServerCall = {
          caller: caller as Caller,
          peer: 'client',
          metadata: { [STORE_LEVEL]: String(FEATURE_LEVEL) },
          timeoutMs: event === 'deadline' ? 2 * ANSWER_MS : undefined,
          onClose: (close) => closers.push(close),
        };
        const answer = handler(requests.get(path) ?? EMPTY_BYTES, call);
        statuses.set(
          path,
          await answer.then(
            () => RpcStatus.OK,
            (error: RpcError) => error.status,
          ),
        );
      });
      await calm.sleep(ANSWER_MS);
      handlers.filter(([path]) => !statuses.has(path)).forEach(([path]) => waiting.add(path));
      caller.isEvicted = event === 'revocation';
      if (event === 'disconnect') {
        closers.forEach((close) => close());
        await calm.sleep(3 * ANSWER_MS);
        expect
          .soft(
            [...waiting].filter((path) => !statuses.has(path)),
            'held for a client that has gone',
          )
          .toEqual([]);
      }
      await Promise.all(answers);
      expect
        .soft(
          [...waiting].filter((path) => statuses.get(path) !== expected),
          `after ${event}`,
        )
        .toEqual([]);
    }
    const queued = [
      adminMethods.applyDocuments,
      adminMethods.setStoreSettings,
      adminMethods.startReload,
      register,
      putStore,
    ];
    expect([...waiting]).toEqual(expect.arrayContaining([...polls.keys(), ...queued.map(({ path }) => path)]));
  });
});

/** The server's end of a stream, with a client that the test plays. */
class TestStream implements ByteStream {
  bufferedBytes = 0;
  replies = 0;
  isPaused = false;
  onSent = (): void => {};
  onMessage: ByteStream['onMessage'] = () => {};
  onEnd: ByteStream['onEnd'] = () => {};
  onHalfClose = (): void => {};
  onDrain = (): void => {};
  send = (): boolean => ++this.replies > 0;
  end = (): void => this.cancel(RpcStatus.OK, '');
  cancel: ByteStream['cancel'] = (status, message) => this.onEnd({ status, message });
  pause = (): void => void (this.isPaused = true);
  resume = (): void => void (this.isPaused = false);
  whenSent = (done: () => void): void => void (this.onSent = done);
}

const PEER = { ...Peer.decode(EMPTY_BYTES), id: 9_998, storeId: 9_999 };
/** PD answers this report with an error, and sends the commands for the store on its stream. */
const HEARTBEAT = {
  ...pdMethods.regionHeartbeat.request.decode(EMPTY_BYTES),
  region: { ...Region.decode(EMPTY_BYTES), id: 9_997, regionEpoch: { version: 1, confVer: 1 }, peers: [PEER] },
  leader: { ...PEER, id: 9_996 },
};

/** A message that PD answers, for each stream. */
const MESSAGES = new Map([
  [pdMethods.tso.path, requestOf(pdMethods.tso, { count: 1 })],
  [pdMethods.queryRegion.path, EMPTY_BYTES],
  [pdMethods.regionHeartbeat.path, requestOf(pdMethods.regionHeartbeat, HEARTBEAT)],
  [placementMethods.regionReports.path, requestOf(placementMethods.regionReports, { heartbeat: HEARTBEAT })],
]);

/** These carry Raft between members, tell only whether the process runs, or are not implemented. */
const OTHER_STREAMS = [groupMethods.raft.path, healthMethods.watch.path, metaStorageMethods.watch.path];

test.each(['disconnect', 'revocation'])('every stream is bounded, and holds and does nothing after a %s', (event) =>
  CalmCluster.run(['b'], async (calm) => {
    const { stream: handlers, gate } = tableOf(calm);
    expect(new Set(handlers.keys())).toEqual(new Set([...MESSAGES.keys(), ...OTHER_STREAMS]));
    const { node } = calm.cluster.pdLeader.process!;
    let bindings = 0;
    vi.spyOn(node, 'bindStore').mockImplementation(() => {
      bindings++;
      return () => void bindings--;
    });
    for (const [i, [path, message]] of [...MESSAGES].entries()) {
      const stream = new TestStream();
      const fingerprint = String(i).repeat(64);
      let repliesAtEnd: number | undefined;
      const destroy = (): void => {
        // These requests still wait for their turn when the stream ends.
        stream.onMessage(message);
        stream.onMessage(message);
        stream.cancel(RpcStatus.CANCELLED, 'the connection was closed');
        repliesAtEnd = stream.replies;
      };
      const identity = {
        role: 'admin',
        name: 'client',
        fingerprint,
        keyFingerprint: 'key',
        expiryMs: Infinity,
        isRoleMissing: false,
      } as const;
      const caller = gate!.admit(identity, { destroy, once: () => {} }) as Caller;
      handlers.get(path)!(stream, { caller, peer: 'client', metadata: {}, timeoutMs: undefined });
      stream.onMessage(message);
      await calm.sleep(ANSWER_MS);
      expect.soft(stream, path).toMatchObject({ replies: 1, isPaused: false });

      stream.bufferedBytes = 4 * MIB;
      stream.onMessage(message);
      await calm.sleep(ANSWER_MS);
      expect.soft(stream.isPaused, `${path} with unread replies`).toBe(true);
      stream.bufferedBytes = 0;
      stream.onSent();
      expect.soft(stream.isPaused, path).toBe(false);

      if (event === 'disconnect') {
        destroy();
      } else {
        await calm.admin.documents.apply([{ kind: 'Revocation', metadata: { name: fingerprint }, spec: {} }]);
        // With TLS, a timer of PD does this.
        (gate as AccessGate).enforce();
      }
      await calm.sleep(2 * ANSWER_MS);
      expect.soft([stream.replies, bindings], path).toEqual([repliesAtEnd, 0]);
    }
  }),
);
