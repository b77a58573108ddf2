/** Whoever names the id of a backup can end its versioning, so the store gives each user ids of its own. */
import { expect, test } from 'vitest';
import type { AskVersioning } from '../../../src/codec/txn-request.ts';
import type { CallStore } from '../../../src/server/service/call.ts';
import { NO_CONTEXT } from '../../../src/server/service/request-context.ts';
import { runTxn } from '../../../src/server/service/txn/user-txn.ts';
import type { CallInfo } from '../../../src/server/service/wire-access.ts';

/** Returns the id that the region receives. Without a user, the caller has a role. */
async function idAtRegion(user: string | undefined, id: bigint, enables: boolean): Promise<bigint | undefined> {
  let received: AskVersioning | undefined;
  const store = {
    backend: { regionById: () => ({ epoch: { version: -1 } }) },
    txn: { run: async (_engine: unknown, _header: unknown, request: AskVersioning) => void (received = request) },
  } as unknown as CallStore;
  const call = { nowMs: 0, caller: user && { name: user, rights: { read: [], write: [] } } } as unknown as CallInfo;
  await runTxn(store, NO_CONTEXT, call, { type: 'versioning', enables, reader: { type: 'backup', id } }, {});
  return received?.reader?.id;
}

test('a user can end its own backup, but not that of another caller', async () => {
  const started = await idAtRegion('shop', 7n, true);
  expect(started).toBeGreaterThan(0n);
  expect(await idAtRegion('shop', 7n, false)).toBe(started);
  expect(await idAtRegion(undefined, 7n, true)).toBe(7n);
  const others = [await idAtRegion('till', 7n, false), await idAtRegion('shop', 8n, false), 7n];
  expect(others).not.toContain(started);
});
