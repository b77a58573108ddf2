/** The reads with which the plain data commands look for a table. */
import { expect, test } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { keyLabel } from '../../../src/base/readable-key.ts';
import { TableGuard } from '../../../src/cli/kv/table-guard.ts';
import { arrayKey, type Braid, PermissionDeniedError } from '../../../src/index.ts';

const keyOf = (...parts: (string | number)[]) => arrayKey().encode(parts);

/** A user who may read only the keys of the tenant `acme`, which has the table `orders`. */
function tenant(): { guard: TableGuard; reads: string[] } {
  const reads: string[] = [];
  const get = async (key: Uint8Array) => {
    const label = keyLabel(key);
    reads.push(label);
    if (!label.includes('acme')) {
      throw new PermissionDeniedError('the user may not read this key');
    }
    const isCatalog = label === keyLabel(keyOf('shop', 'acme', 'orders', 'catalog'));
    return isCatalog ? utf8('[{"name":"email","state":"ready","shape":""}]') : undefined;
  };
  const db = { get, getMany: (keys: Uint8Array[]) => Promise.all(keys.map(get)) };
  return { guard: new TableGuard(db as unknown as Braid), reads };
}

test('a catalog that the user may not read neither fails a write nor hides a table', async () => {
  const { guard } = tenant();
  await guard.checkKeys([keyOf('shop', 'acme', 'name')], 'write');
  await expect(guard.checkKeys([keyOf('shop', 'acme', 'orders', 17)], 'write')).rejects.toMatchObject({
    code: 'Refused',
  });
});

test('plain keys need no read, and a prefix is read once', async () => {
  const { guard, reads } = tenant();
  await guard.checkKeys([utf8('user:1'), utf8('shop/acme/orders/17')], 'write');
  await guard.checkRanges([{ start: utf8('a'), end: utf8('b') }]);
  await guard.checkKeys([keyOf('acme', 1), keyOf('acme', 2)], 'write');
  await guard.checkKeys([keyOf('acme', 3)], 'write');
  expect(reads).toEqual([keyLabel(keyOf('acme', 'catalog'))]);
});
