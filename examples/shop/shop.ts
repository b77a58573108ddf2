/** The logic of a small shop: users, their orders, a billing job and a live view. `server.ts` serves it over HTTP. */
import { type AdminClient, arrayKey, type Braid, json, within } from 'braidkv';
import { table, UniqueViolationError } from 'braidkv/table';
import { z } from 'zod';

// Loose objects keep the fields that a newer version of the shop has stored.
export const User = z.looseObject({ name: z.string().min(1), email: z.email() });
export const Order = z.looseObject({ item: z.string().min(1), cents: z.int().positive() });
export type User = z.infer<typeof User>;
export type Order = z.infer<typeof Order>;

/** The rights that the shop needs. */
export const RIGHTS = { write: [['shop']], groups: ['billing'] };

/** An administrator runs this once. It may be repeated. */
export async function setUp(admin: AdminClient) {
  await admin.streams.create('orders', { prefix: ['shop', 'orders'] });
  await admin.groups.create('billing', { stream: 'orders' });
}

export function openShop(db: Braid) {
  const view = (name: string) => db.sub(['shop', name]);
  const byName = arrayKey('string');
  const byOrder = arrayKey('string', 'string'); // The customer and the id of the order.
  const byDate = arrayKey('string', 'date', 'string'); // The customer, the date and the id.
  const users = table(view('customers'), {
    key: byName,
    value: json(User),
    indexes: { email: { fields: { email: 'lowercase' }, unique: true } },
  });
  const orders = view('orders').withCodec({ key: byDate, value: json(Order) });
  const orderDates = view('order-dates').withCodec({ key: byOrder, value: json<number>() });
  const invoices = view('invoices').withCodec({ key: byOrder, value: json<number>() });
  const balances = view('balances').withCodec({ key: byName, value: json<number>() });
  const unbilled = view('unbilled').withCodec({ key: byDate, value: json<string>() });

  /** Creates or changes a user. Returns false if another user has the email address. */
  const saveUser = (id: string, user: User) =>
    users.update([id], (old) => ({ ...old, ...user })).then(
      () => true,
      (error) => (error instanceof UniqueViolationError ? false : Promise.reject(error)),
    );

  /** Changes the name of a user, if there is one. */
  const renameUser = (id: string, name: string) => users.update([id], (user) => user && { ...user, name });

  /** The caller chooses the id, so a repeated call places nothing. Returns the order's date, or undefined for an unknown customer. */
  const placeOrder = (customer: string, id: string, order: Order, now = new Date()) =>
    orders.transaction(async (tx) => {
      const [isKnown, placed] = await Promise.all([users.in(tx).has([customer]), tx.use(orderDates).get([customer, id])]);
      if (!isKnown) return undefined;
      if (placed !== undefined) return new Date(placed);
      tx.use(orderDates).put([customer, id], now.getTime());
      tx.put([customer, now, id], order);
      return now;
    });

  /** Returns a page of a customer's orders, newest first. */
  async function listOrders(customer: string, query: { limit: number; cursor?: string | undefined; since?: Date | undefined }) {
    const { limit, cursor, since } = query;
    const wanted = within([customer], { from: since && [since] });
    const page = await orders.page(wanted, { limit, cursor, reverse: true });
    return { orders: page.entries.map(({ key: [, date, id], value }) => ({ id, date, item: value.item, cents: value.cents })), cursor: page.cursor };
  }

  /** A change can be delivered twice, so the invoice records that the order was billed. */
  const bill = (customer: string, id: string, { cents }: Order) =>
    invoices.transaction(async (tx) => {
      const [isBilled, balance = 0] = await Promise.all([tx.has([customer, id]), tx.use(balances).get([customer])]);
      if (isBilled) return;
      tx.put([customer, id], cents);
      tx.use(balances).put([customer], balance + cents);
    });

  /** All processes that call this share the work. An order that keeps failing is listed in `unbilled`. */
  const startBilling = (retries = 30) =>
    orders.subscribe(
      { group: 'billing', retries, deadLetter: ({ key }, error) => key && unbilled.put(key, String(error)) },
      (change) => change.type === 'put' && bill(change.key[0], change.key[2], change.value),
    );

  /** Yields a customer's balance, if there is one, and then each new balance. */
  const watchBalance = (customer: string, signal?: AbortSignal) => balances.watchKey([customer], { initial: true, signal });

  return { saveUser, renameUser, placeOrder, listOrders, bill, startBilling, watchBalance, orders, invoices, balances, unbilled };
}

export type Shop = ReturnType<typeof openShop>;
