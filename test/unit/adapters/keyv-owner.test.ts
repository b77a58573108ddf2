import { Keyv } from 'keyv';
import { Keyv as Keyv6 } from 'keyv6';
import { expect, test } from 'vitest';
import { KeyvBraid } from '../../../src/adapters/keyv.ts';

const newStore = (): KeyvBraid => new KeyvBraid(new Promise<never>(() => {}));

const keyv5 = (store: KeyvBraid, namespace = 'keyv'): unknown => new Keyv({ store, namespace });

const keyv6 = (store: KeyvBraid, namespace?: string): unknown =>
  new Keyv6(namespace === undefined ? { store } : { store, namespace });

test.each([
  [keyv5, keyv5],
  [keyv6, keyv6],
  [keyv5, keyv6],
  [keyv6, keyv5],
])('a second Keyv is refused, and does not affect the first (%#)', (first, second) => {
  for (const namespace of ['prices', undefined]) {
    const store = newStore();
    first(store, namespace);
    const before = [store.namespace, 'setMany' in store];
    for (const other of ['users', 'prices', undefined]) {
      expect(() => second(store, other)).toThrow('already belongs to a Keyv');
    }
    expect([store.namespace, 'setMany' in store]).toEqual(before);
  }
});

test('a program may listen to the adapter, and change the namespace of its Keyv', async () => {
  const store = newStore();
  store.namespace = 'preset';
  store.on('error', () => {});
  const keyv = new Keyv({ store, namespace: 'old' });
  keyv.namespace = 'new';
  store.on('error', () => {});
  await Promise.resolve();
  keyv.namespace = 'prices';
  expect(store.namespace).toBe('prices');
});
