/** The contract of object stores, for a directory and for the store in memory that other tests use. */
import { describe, expect, onTestFinished, test } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { temporaryDirectory } from '../../src/objectstore/directory.ts';
import { DirectoryStore } from '../../src/objectstore/index.ts';
import { MemoryObjectStore } from '../support/memory-object-store.ts';
import { objectStoreContract } from '../support/object-store-contract.ts';

describe('a directory that does not exist yet', () => {
  objectStoreContract(async () => {
    const parent = await temporaryDirectory('braid-objects-');
    onTestFinished(async () => parent[Symbol.asyncDispose]());
    return new DirectoryStore(parent.describe('new'));
  });
});

describe('a store in memory', () => {
  objectStoreContract(() => new MemoryObjectStore());

  test.each([
    ['before', false],
    ['after', true],
  ] as const)('that fails %s a creation has the object: %s', async (hook, exists) => {
    const store = new MemoryObjectStore();
    store[hook] = () => Promise.reject(new Error('injected'));
    await expect(store.create('name', utf8('x'))).rejects.toThrow('injected');
    expect(store.objects.has('name')).toBe(exists);
  });
});
