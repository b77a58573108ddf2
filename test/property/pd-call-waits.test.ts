/**
 * The rules of `call-waits.test.ts` for PD. A change waits for other processes in two places: for the stores' revocations after PD has
 * started, and for servers that PD asks before it acts. The calls come from PD's tables and from the admin client, so new ones are included.
 */
import { expect, test } from 'vitest';
import { EMPTY_BYTES } from '../../src/base/bytes.ts';
import { storeId } from '../../src/base/ids.ts';
import { type Caller, RpcError, RpcStatus, type ServerCall } from '../../src/env/net.ts';
import type { PdNode } from '../../src/pd/pd-node.ts';
import { roleNeededFor } from '../../src/rpc/roles.ts';
import { adminMethods } from '../../src/rpc/services/admin.ts';
import { ChangeGuard } from '../../src/server/pd/change-guard.ts';
import { Front } from '../../src/server/pd/front.ts';
import { CalmCluster } from '../sim/calm-cluster.ts';
import { type AdminCall, adminCalls, loadLazyModules } from '../support/admin-calls.ts';
import { drainMicrotasks, ManualClock } from '../support/manual-clock.ts';

const EVENTS = ['deadline', 'revocation', 'disconnect', 'nothing'] as const;
const STORE = storeId(1);
const PROBE_MS = 400;

test.each(EVENTS)('every change that waits for the first report of a store: %s', async (event) => {
  const clock = new ManualClock();
  const node = {
    log: { state: { stores: new Map([[STORE, { store: { id: STORE, state: 'up' } }]]) } },
  } as unknown as PdNode;
  const caller = { isEvicted: false };
  let isRevoked = false;
  const gate = { enforce: () => void (caller.isEvicted = isRevoked) };
  const guard = new ChangeGuard({ clock, gate, node: () => node, waitsForStores: true });
  const table = new Front(() => new Error('not leader')).table({ unary: new Map(), stream: new Map() });
  const unstarted = new Set(table.unary.keys());
  const handlerOf = (path: string) => async () => {
    unstarted.delete(path);
    return EMPTY_BYTES;
  };
  const { unary } = guard.guard({ ...table, unary: new Map([...unstarted].map((path) => [path, handlerOf(path)])) });
  const closers: (() => void)[] = [];
  const call: ServerCall = {
    caller: caller as Caller,
    peer: 'client',
    metadata: {},
    timeoutMs: 5_000,
    onClose: (close) => closers.push(close),
  };
  const answers = Promise.allSettled([...unary.values()].map((handler) => handler(EMPTY_BYTES, call)));
  await drainMicrotasks();
  const waiting = [...unstarted];
  const changes = Object.values(adminMethods).filter(({ path }) => roleNeededFor(path) !== 'read');
  expect(waiting).toEqual(expect.arrayContaining(changes.map(({ path }) => path)));

  isRevoked = event === 'revocation';
  if (event === 'deadline') {
    // The process was paused.
    clock.monoMs = () => 6_000;
  } else if (event === 'disconnect') {
    closers.forEach((close) => close());
    await clock.settle(answers);
    expect(clock.monoMs(), 'PD holds the requests for this long').toBeLessThan(100);
  }
  guard.noteReport(STORE, true);
  await clock.settle(answers);
  expect([...unstarted]).toEqual(event === 'nothing' ? [] : waiting);
});

test('no change that waits for a server is made after its deadline, a revocation or a disconnect', async () => {
  await loadLazyModules();
  await CalmCluster.run(['b'], async (calm) => {
    const { cluster, admin } = calm;
    await admin.documents.apply([{ kind: 'User', metadata: { name: 'old' }, spec: { read: ['a/'] } }]);
    const identity = { role: 'admin', name: 'pd', fingerprint: 'a', keyFingerprint: 'b' } as Caller;
    const { net } = cluster.pdLeader.process!.node.env;
    const dial = net.dial.bind(net);
    let onProbe = (): void => {};
    net.identity = () => identity;
    net.dial = (address) =>
      Object.assign(dial(address), {
        unary: async () => {
          onProbe();
          await calm.sleep(PROBE_MS);
          throw new RpcError(RpcStatus.DEADLINE_EXCEEDED, 'the server is frozen');
        },
      });
    let clients = 0;
    /** Returns whether the change was made, or undefined if the call has waited for no server. */
    const send = async (call: AdminCall, event: (typeof EVENTS)[number]): Promise<boolean | undefined> => {
      const name = `client-waits-${++clients}-`;
      const caller = { ...identity, name, isEvicted: false, onEviction: () => () => {} };
      cluster.network.callerOf = (host) => (host.name === name ? caller : undefined);
      const { braid } = await cluster.connect(name);
      let hasWaited = false;
      onProbe = () => {
        hasWaited = true;
        caller.isEvicted = event === 'revocation';
        if (event === 'disconnect') {
          void calm.sleep(1).then(() => braid.destroy());
        }
      };
      const timeoutMs = event === 'deadline' ? PROBE_MS / 2 : 2 * PROBE_MS;
      await call(braid.admin().withActor(name), { timeoutMs }).catch(() => {});
      await calm.sleep(hasWaited ? 2 * PROBE_MS : 0);
      braid.destroy();
      return hasWaited ? JSON.stringify(await admin.audit()).includes(name) : undefined;
    };
    const waiting: string[] = [];
    for (const [name, call] of await adminCalls(admin)) {
      for (const event of EVENTS) {
        const isMade = await send(call, event);
        if (isMade === undefined) {
          break;
        }
        waiting.push(name);
        expect.soft(isMade, `${name} after ${event}`).toBe(event === 'nothing');
      }
    }
    expect(waiting).toEqual(expect.arrayContaining(['setStoreState', 'documents.apply', 'documents.delete']));
  });
});
