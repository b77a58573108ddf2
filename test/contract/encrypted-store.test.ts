/** Encryption of object stores, compared with the independent payload code of `age-encryption`. */
import { randomBytes } from 'node:crypto';
import { Decrypter, Encrypter, generateHybridIdentity, generateIdentity, identityToRecipient } from 'age-encryption';
import { describe, expect, test } from 'vitest';
import { equalBytes, fromUtf8, utf8 } from '../../src/base/bytes.ts';
import { realClock } from '../../src/env/real/index.ts';
import { temporaryDirectory } from '../../src/objectstore/directory.ts';
import { encryptedStore, plainStore } from '../../src/objectstore/encrypted.ts';
import {
  ObjectReadError,
  type ObjectStore,
  openLocation,
  readWhole,
  WrongKeyError,
} from '../../src/objectstore/index.ts';
import { keyFileOf } from '../support/key-file.ts';
import { MemoryObjectStore } from '../support/memory-object-store.ts';
import { objectStoreContract } from '../support/object-store-contract.ts';

const CHUNK = 65_536;
const SEALED_CHUNK = CHUNK + 16;
const read = async (store: ObjectStore, name: string): Promise<Uint8Array> =>
  (await readWhole(store.read(name), Infinity)) as Uint8Array;

describe('an encrypted store', () => {
  objectStoreContract(async () => encryptedStore(new MemoryObjectStore(), await keyFileOf()));
});

describe('a store that refuses encrypted objects', () => {
  objectStoreContract(() => plainStore(new MemoryObjectStore()));
});

test.each([
  ...[0, 1, CHUNK - 1, CHUNK, CHUNK + 1, 2 * CHUNK, 257 * CHUNK + 5].map((size) => [size, generateIdentity] as const),
  [100, generateHybridIdentity] as const,
])('%i bytes are exchanged with the age library in both directions', async (size, generate) => {
  const identity = await generate();
  const inner = new MemoryObjectStore();
  const store = await encryptedStore(inner, await keyFileOf([identity]));
  const content = randomBytes(size);
  const [encrypter, decrypter] = [new Encrypter(), new Decrypter()];
  encrypter.addRecipient(await identityToRecipient(identity));
  decrypter.addIdentity(identity);
  await store.create('ours', content);
  await inner.create('theirs', await encrypter.encrypt(content));
  expect(equalBytes(await decrypter.decrypt(await read(inner, 'ours')), content)).toBe(true);
  expect(equalBytes(await read(store, 'theirs'), content)).toBe(true);
});

test('after a rotation all keys decrypt, and only the last one encrypts', async () => {
  const [older, newer] = [await generateIdentity(), await generateIdentity()];
  const inner = new MemoryObjectStore();
  const before = await encryptedStore(inner, await keyFileOf([older]));
  const after = await encryptedStore(inner, await keyFileOf(['# created: long ago', `${older}\r`, '', newer]));
  await before.create('old', utf8('old'));
  await after.create('new', utf8('new'));
  expect([await read(after, 'old'), await read(after, 'new')].map(fromUtf8)).toEqual(['old', 'new']);
  await expect(read(before, 'new')).rejects.toBeInstanceOf(WrongKeyError);
});

test('a missing, a wrong and a needless key each have their own message', async () => {
  await using directory = await temporaryDirectory('braid-objects-');
  const open = (keyFile?: string): Promise<ObjectStore> => openLocation(directory.describe(), { keyFile });
  const keyFile = await keyFileOf();
  await (await open(keyFile)).create('sealed', utf8('secret'));
  await (await open()).create('plain', utf8('public'));
  for (const [store, name, message] of [
    [await open(), 'sealed', /sealed is encrypted, but no key was given/],
    [await open(await keyFileOf()), 'sealed', /no key in .*key.txt decrypts .*sealed/],
    [await open(keyFile), 'plain', /plain is not encrypted, but a key was given/],
  ] as const) {
    await expect(read(store, name)).rejects.toMatchObject({
      code: 'WrongKey',
      message: expect.stringMatching(message),
    });
  }
});

const flipped = (bytes: Uint8Array, at: number): Uint8Array => bytes.map((byte, i) => (i === at ? byte ^ 1 : byte));

test.each<[string, (sealed: Uint8Array, payloadAt: number) => Uint8Array]>([
  ['is empty', (sealed) => sealed.subarray(0, 0)],
  ['ends in its header', (sealed) => sealed.subarray(0, 60)],
  ['ends in its nonce', (sealed, at) => sealed.subarray(0, at - 3)],
  ['lacks its last chunk', (sealed, at) => sealed.subarray(0, at + 2 * SEALED_CHUNK)],
  [
    'lacks its first chunk',
    (sealed, at) => Buffer.concat([sealed.subarray(0, at), sealed.subarray(at + SEALED_CHUNK)]),
  ],
  ['has an extra byte', (sealed) => Buffer.concat([sealed, utf8('x')])],
  ['has a wrong first byte', (sealed) => flipped(sealed, 0)],
  ['has a wrong MAC', (sealed, at) => flipped(sealed, at - 30)],
  ['has a wrong byte in a chunk', (sealed, at) => flipped(sealed, at + CHUNK + 100)],
])('an object that %s is corrupt', async (_, corrupt) => {
  const inner = new MemoryObjectStore();
  const store = await encryptedStore(inner, await keyFileOf());
  await store.create('whole', randomBytes(3 * CHUNK));
  expect(await read(store, 'whole')).toHaveLength(3 * CHUNK);
  const sealed = await read(inner, 'whole');
  await inner.create('corrupt', corrupt(sealed, sealed.length - 3 * SEALED_CHUNK));
  await expect(read(store, 'corrupt')).rejects.toBeInstanceOf(ObjectReadError);
});

test('a bad key file is refused without showing a key', async () => {
  const key = await generateIdentity();
  for (const [keyFile, message] of [
    [await keyFileOf(['# a comment', key.slice(0, -1)]), 'line 2 of the key file'],
    [await keyFileOf([await identityToRecipient(key)]), 'is not an age secret key'],
    [await keyFileOf([]), 'contains no key'],
    [`${await keyFileOf()}.missing`, 'there is no such file'],
    ['', 'there is no such file'],
    [key, 'in place of the path'],
  ] as const) {
    const error = (await openLocation('unused', { keyFile }).catch((thrown: unknown) => thrown)) as Error;
    expect(error).toMatchObject({ code: 'InputFile', message: expect.stringContaining(message) });
    expect([error.message.includes(key.slice(16, 40)), error.cause]).toEqual([false, undefined]);
  }
});

test('an encrypted directory keeps its lock', async () => {
  await using directory = await temporaryDirectory('braid-objects-');
  const store = await openLocation(directory.describe(), { keyFile: await keyFileOf() });
  await using lock = await store.lock?.(realClock());
  expect([lock !== undefined, await directory.lock(realClock())]).toEqual([true, undefined]);
});
