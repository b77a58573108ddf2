/** Resolves the store that a command line refers to, by its id or by the value of its `name` label. */
import type { StoreInfo } from '../../client/admin/admin-wire.ts';
import { UsageError } from '../failure.ts';
import type { Session } from '../session.ts';
import { parseId } from '../text-form.ts';

/** The name that documents use for the store. PD ignores the case of label keys, so this does too. */
export const storeName = ({ labels }: StoreInfo): string | undefined =>
  Object.entries(labels).find(([key]) => key.toLowerCase() === 'name')?.[1];

/** A number is always an id. Any other text is a name, which costs one call to PD. */
export async function resolveStore(session: Session, text: string): Promise<number> {
  if (/^[-+]?[\d.]*$/.test(text)) {
    return parseId(text, 'store');
  }
  const admin = await session.admin();
  const stores = await admin.stores({ ...session.limits(), includeRemoved: true });
  const named = stores.filter((store) => storeName(store) === text);
  // A replacement store often takes over the name of a removed one.
  const active = named.filter(({ state }) => state !== 'removed');
  const [first, ...others] = (active.length > 0 ? active : named).map(({ id }) => id);
  if (first === undefined) {
    throw new UsageError(
      `no store has the id or name ${JSON.stringify(text)}`,
      'list the stores with "braid ctl store list"',
    );
  }
  if (others.length > 0) {
    throw new UsageError(
      `stores ${[first, ...others].join(', ')} have the same name ${JSON.stringify(text)}`,
      'use the id of the store',
    );
  }
  return first;
}
