/** `braid ctl maintenance … --store`: pauses, drains and resumes a whole store. */
import type { Option } from 'commander';
import { formatNumberOf } from '../../../base/units.ts';
import type { StoreInfo } from '../../../client/admin/admin-wire.ts';
import type { WaitOptions } from '../../../client/admin/poll.ts';
import { expectedVersion, flag } from '../../common-options.ts';
import { refuseTogether } from '../../failure.ts';
import type { Session } from '../../session.ts';
import { showStore } from '../shapes.ts';
import { type DrainFlags, drainStore } from '../store-commands.ts';
import { resolveStore } from '../store-name.ts';
import { progressPrinter, runWait } from '../waiting.ts';

/** How long a pause waits for the replicas on other stores to catch up. */
const CATCH_UP_MS = 20_000;

export interface StoreFlags extends Omit<DrainFlags, 'destroyed'> {
  readonly store?: string;
  readonly for?: number;
  readonly force?: true;
}

export const storeFlag = (): Option =>
  flag('--store <store>', 'select a whole store (id or name), to restart or remove it');

export const STORE_HELP =
  'A paused store holds no leaders, gets no new operators, and keeps its replicas while it is down. An unavailable store also closes its database.';

/** Changes the store that --store names. @throws UsageError if regions are selected too */
export async function changeStore(
  session: Session,
  to: 'available' | 'draining' | 'paused' | 'unavailable' | 'resume',
  flags: StoreFlags & { readonly store: string },
  namesRegions: boolean,
): Promise<void> {
  refuseTogether({ '--store': flags.store, 'a choice of regions': namesRegions });
  const id = await resolveStore(session, flags.store);
  switch (to) {
    case 'draining':
      return drainStore(session, id, flags);
    case 'paused':
    case 'unavailable':
      return pauseStore(session, id, to, flags);
    case 'available':
    case 'resume':
      return resumeStore(session, id, flags);
  }
}

async function pauseStore(
  session: Session,
  id: number,
  to: 'paused' | 'unavailable',
  flags: StoreFlags,
): Promise<void> {
  const admin = await session.admin();
  const { force = false, dryRun = false } = flags;
  const store = await admin.maintenance.setStore(id, to, {
    ...session.limits(),
    ...expectedVersion(flags),
    forMs: flags.for,
    force,
    dryRun,
    retryMs: dryRun || flags.detach === true ? 0 : Math.min(session.leftMs, CATCH_UP_MS),
  });
  if (dryRun) {
    await session.printer.note(
      `dry run: ${formatNumberOf(store.leaderCount, 'leader')} would leave store ${id}; nothing was changed`,
    );
    return showStore(session, store);
  }
  if (flags.detach === true) {
    return showStore(session, store);
  }
  const paused = await waitForStore(session, id, (options) => admin.wait.storePaused(store, options));
  const next =
    to === 'paused'
      ? 'has transferred its leaders: you can restart it'
      : paused.isClosed === true
        ? 'has closed its database: you can work on its disk'
        : 'is unreachable: make sure that it is stopped before you work on its disk';
  await session.printer.note(`store ${id} ${next}, then: braid ctl maintenance resume --store ${id}`);
  return showStore(session, paused);
}

async function resumeStore(session: Session, id: number, flags: StoreFlags): Promise<void> {
  const admin = await session.admin();
  const expected = { ...session.limits(), ...expectedVersion(flags) };
  const before = await admin.store(id, session.limits());
  if (before.pause === undefined && before.state === 'removing') {
    return showStore(session, await admin.setStoreState(id, 'up', { ...expected, dryRun: flags.dryRun }));
  }
  const store = await admin.maintenance.setStore(id, 'available', { ...expected, dryRun: flags.dryRun ?? false });
  if (flags.dryRun === true || flags.detach === true) {
    return showStore(session, store);
  }
  return showStore(session, await waitForStore(session, id, (options) => admin.wait.storeResumed(store, options)));
}

function waitForStore(
  session: Session,
  id: number,
  wait: (options: WaitOptions<StoreInfo>) => Promise<StoreInfo>,
): Promise<StoreInfo> {
  const print = progressPrinter(session);
  const interrupted = `stopped waiting; the change remains in effect, check it with: braid ctl store show ${id}`;
  return runWait(session, interrupted, (limits) => wait({ ...limits, onProgress: (_, message) => print(message) }));
}
