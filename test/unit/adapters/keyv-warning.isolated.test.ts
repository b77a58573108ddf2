import { Keyv } from 'keyv';
import { expect, test, vi } from 'vitest';
import type { Connection } from '../../../src/adapters/connection.ts';
import { KeyvBraid } from '../../../src/adapters/keyv.ts';

test('only Keyvs with different namespaces on one adapter cause a warning', () => {
  const warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => {});
  const connection: Connection = new Promise<never>(() => {});
  const store = new KeyvBraid(connection);
  store.namespace = 'preset';
  const first = new Keyv({ store, namespace: 'old' });
  first.namespace = 'prices';
  const others = [
    new Keyv({ store, namespace: 'prices' }),
    new Keyv({ store: new KeyvBraid(connection), namespace: 'users' }),
  ];
  expect(warn).not.toHaveBeenCalled();

  others.push(new Keyv({ store, namespace: 'users' }));
  expect(warn.mock.calls).toEqual([
    [expect.stringMatching(/"prices" and "users".*its own KeyvBraid/), { code: 'BRAID_KEYV_SHARED' }],
  ]);
  expect(store.namespace).toBe('users');
});
