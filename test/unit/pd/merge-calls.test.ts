/** How long PD makes the caller of a merge wait, and whose reports it accepts. */
import { expect, test } from 'vitest';
import { RpcError, RpcStatus, type ServerCall } from '../../../src/env/net.ts';
import type { PdNode } from '../../../src/pd/pd-node.ts';
import { processMethods } from '../../../src/rpc/services/process.ts';
import type { ServiceContext } from '../../../src/server/pd/context.ts';
import { awaitBriefObstacles, withStoreReports } from '../../../src/server/pd/merge-calls.ts';
import { accepted, R, World } from './world.ts';

function mergingWorld() {
  const world = new World({}, [1, 2, 3]);
  world.region({ id: 1, end: 'm', on: ['1', '2', '3'] });
  world.region({ id: 2, start: 'm', on: ['1', '2', '3'] });
  return { world, operator: accepted(world.placement.mergeRegions(R(1), R(2))) };
}

test.each([
  [1_000, 500],
  [60_000, 3_000],
  [undefined, 3_000],
])('a caller with a timeout of %s ms waits %i ms for a brief obstacle', async (timeoutMs, expectedMs) => {
  const { placement } = mergingWorld().world;
  let nowMs = 0;
  const nextChange = (_: unknown, waitMs: number) => Promise.resolve((nowMs += waitMs));
  const context = {
    clock: { monoMs: () => nowMs },
    node: { placement, operatorWaits: { nextChange }, requireLead: () => undefined },
    waitFor: (_: unknown, wait: Promise<unknown>) => wait,
  };
  await awaitBriefObstacles(context as unknown as ServiceContext, { timeoutMs } as ServerCall, R(1), R(2));
  expect(nowMs).toBe(expectedMs);
});

/** Returns the states of the three stores when the same process answers at all their addresses. */
async function statesWith(unary: () => Promise<Uint8Array>) {
  const { world, operator } = mergingWorld();
  const node = { placement: world.placement, env: { net: { dial: () => ({ unary, close: () => undefined }) } } };
  const { merge } = await withStoreReports(node as unknown as PdNode, {} as ServerCall, operator);
  return merge?.stores.map(({ state }) => state);
}

test('a store is unreachable if another store answers at its address', async () => {
  const absent = { source: undefined, target: undefined, unapplied: undefined, catchUp: undefined };
  const reply = processMethods.getMerge.reply.encode({ ...absent, storeId: 1, isFrozen: true, path: '' });
  expect(await statesWith(() => Promise.resolve(reply))).toEqual(['waiting', 'unreachable', 'unreachable']);
});

test('a store that fails is unreachable', async () => {
  const state = 'unreachable';
  expect(await statesWith(() => Promise.reject(new RpcError(RpcStatus.UNAVAILABLE, 'no')))).toEqual([
    state,
    state,
    state,
  ]);
});
