/** Waits until a change has reached every replica that runs, not only the leader: then people may touch their disks. */
import type { AdminClient } from '../../../client/admin/admin.ts';
import type { RegionDetails, StoreInfo } from '../../../client/admin/admin-wire.ts';
import { DeadlineExceededError, UnavailableError } from '../../../client/core/errors.ts';
import { WaitEndedError } from '../../ending.ts';
import type { Session } from '../../session.ts';
import { rest } from '../../watch.ts';

const POLL_MS = 100;
/** Unless --timeout says otherwise. Longer than it takes the placement service to miss a store that has died. */
const WAIT_MS = 30_000;
const ASK_MS = 2_000;
const NAMED_MAX = 8;

const isAway = ({ state, isClosed, storageError }: StoreInfo): boolean =>
  (state !== 'up' && state !== 'removing') || isClosed === true || storageError !== undefined;

/**
 * @param changed in the order of their keys, as they are after the change
 * @throws DeadlineExceededError, which names the replicas that are missing
 */
export async function awaitAllReplicas(
  session: Session,
  admin: AdminClient,
  changed: readonly RegionDetails[],
): Promise<void> {
  const limitMs = performance.now() + (session.isTimeoutGiven ? session.leftMs : WAIT_MS);
  for (;;) {
    const stores = await look(session, admin, changed).catch((error: unknown) => {
      throw session.signal.aborted
        ? new WaitEndedError('stopped waiting for the replicas; the change is in effect')
        : error;
    });
    const missing = stores
      .filter(({ store }) => !isAway(store))
      .flatMap(({ store, behind }) => behind.map(({ id }) => `region ${id} on store ${store.id}`));
    if (missing.length === 0) {
      const total = stores.reduce((sum, { held }) => sum + held.length, 0);
      const applied = stores.reduce((sum, { behind }) => sum - behind.length, total);
      const away = stores.filter(({ behind }) => behind.length > 0).map(({ store }) => `store ${store.id}`);
      const warning = away.length === 0 ? '' : `; skipped because unreachable: ${away.join(', ')}`;
      await session.printer.note(`applied on ${applied}/${total} replicas${warning}`);
      return;
    }
    if (performance.now() > limitMs) {
      const more = missing.length > NAMED_MAX ? ` and ${missing.length - NAMED_MAX} more` : '';
      throw new DeadlineExceededError(`not confirmed by ${missing.slice(0, NAMED_MAX).join(', ')}${more}`, {
        hint: 'the change is in effect for clients; do not touch the files of those stores, and repeat the command to keep waiting',
      });
    }
    await rest(POLL_MS, session.signal);
  }
}

interface StoreLook {
  readonly store: StoreInfo;
  readonly held: readonly RegionDetails[];
  readonly behind: readonly RegionDetails[];
}

async function look({ signal }: Session, admin: AdminClient, changed: readonly RegionDetails[]): Promise<StoreLook[]> {
  const [first, last] = [changed[0], changed.at(-1)] as [RegionDetails, RegionDetails];
  const ids = new Set(changed.map(({ id }) => id));
  // Listed anew, because replicas may leave meanwhile.
  const { regions } = await admin.regions({ signal, start: first.range.start, end: last.range.end });
  return Promise.all(
    (await admin.stores({ signal })).map(async (store) => {
      const held = regions.filter(({ id, peers }) => ids.has(id) && peers.some(({ storeId }) => storeId === store.id));
      try {
        const behind = isAway(store) ? held : await admin.behindOn(store, held, { signal, timeoutMs: ASK_MS });
        return { store, held, behind };
      } catch (error) {
        if (!(error instanceof UnavailableError)) {
          throw error;
        }
        return { store, held, behind: held };
      }
    }),
  );
}
