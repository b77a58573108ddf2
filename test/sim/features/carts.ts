/**
 * A slow transaction adds an item that expires with its cart, while another one extends the cart and all of its items.
 *
 *   F3  The items of a cart expire exactly when the cart does.
 */
import { prefix } from '../../../src/client/kv/ranges.ts';
import { WorldError } from '../world-error.ts';
import { LONG_TTL_MS, type Round, unlessFailed } from './workload.ts';

export async function fillCart(round: Round): Promise<void> {
  const { rng, db, other, name } = round;
  const [cart, item, everything] = [`${name}/cart`, `${name}/item`, prefix(`${name}/`)];
  // A cart with the short TTL may expire between the calls.
  const ttlMs = rng.pick([round.ttlMs, 3_000, 3_000]);
  if ((await unlessFailed(db.put(cart, 1, { ttlMs }).then(() => true))) === undefined) {
    return;
  }
  const thinkMs = ttlMs === round.ttlMs ? ttlMs * rng.float() : 2 * round.ttlMs * rng.float();
  let attempts = 0;
  const adding = db.transaction(async (tx) => {
    const expiry = await tx.expiryOf(cart);
    await round.sleep(++attempts === 1 ? thinkMs : 0);
    if (expiry !== undefined) {
      tx.put(item, 1, { expiry });
    }
    return expiry !== undefined;
  });
  const extending = round.sleep(thinkMs * rng.float()).then(() =>
    other.transaction(async (tx) => {
      for await (const { key, value } of tx.scan(everything)) {
        tx.put(key, value, { ttlMs: LONG_TTL_MS });
      }
    }),
  );
  const [isAdded] = await Promise.all([unlessFailed(adding), unlessFailed(extending)]);
  const rows = await unlessFailed(db.transaction((tx) => tx.scan(everything, { details: true }).toArray()));
  if (rows === undefined) {
    return;
  }
  const [cartEnd, itemEnd] = [cart, item].map((wanted) => rows.find(({ key }) => key === wanted)?.expireAtMs);
  if (isAdded === true || itemEnd !== undefined) {
    round.count('items that expire with their cart');
    if (itemEnd !== cartEnd) {
      const [a, b] = [cartEnd, itemEnd].map((endMs) => (endMs === undefined ? 'has expired' : `expires at ${endMs}`));
      throw new WorldError('F3', `${cart} ${a}, but its item ${b}`);
    }
  }
}
