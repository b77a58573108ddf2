/** Stores that people let rest, empty or have take part again, in the words that regions have for the same. */
import type { Option } from 'commander';
import { formatNumberOf } from '../../../base/units.ts';
import type { AdminClient } from '../../../client/admin/admin.ts';
import type { StoreInfo } from '../../../client/admin/admin-wire.ts';
import { REGION_BACKOFF_CAP_MS, STORE_BACKOFF_CAP_MS } from '../../../client/core/defaults.ts';
import { DeadlineExceededError, RefusedError } from '../../../client/core/errors.ts';
import { type ExpectVersionFlag, expectedVersion, flag } from '../../common-options.ts';
import { WaitEndedError } from '../../ending.ts';
import { EXIT_DONE, type ExitCode } from '../../exit-code.ts';
import { UsageError } from '../../failure.ts';
import type { Session } from '../../session.ts';
import { rest } from '../../watch.ts';
import { storeSingle } from '../shapes.ts';
import { drainStore } from '../store-commands.ts';
import { resolveStore } from '../store-name.ts';

const POLL_MS = 250;
/** How long replicas of other stores may take to catch up. */
const CATCH_UP_MS = 20_000;
/** A store that was silent for so long will not say that it has closed its database. */
const SILENT_MS = 30_000;
/** How long a store may take to come back, unless --timeout says otherwise. */
const BACK_MS = 10 * 60_000;
/**
 * How long clients get to follow the leaders. One that still has to connect to the new leader keeps asking the old one, and a
 * write that is in flight when that store stops has an unknown outcome.
 */
const FOLLOW_MS: number = REGION_BACKOFF_CAP_MS + STORE_BACKOFF_CAP_MS;

export interface StoreFlags extends ExpectVersionFlag {
  readonly store?: string;
  readonly for?: number;
  readonly wait?: true;
  readonly detach?: true;
  readonly dryRun?: true;
  readonly force?: true;
  readonly yes?: true;
}

export const storeFlag = (): Option =>
  flag('--store <store>', 'select a whole store (id or name), to restart or remove it');

export const STORE_HELP =
  'A paused store holds no leaders, gets no new operators, and keeps its replicas while it is down. An unavailable store also closes its database.';

/** Changes the store that --store names. @throws UsageError beside a choice of regions */
export async function changeStore(
  session: Session,
  to: 'available' | 'draining' | 'paused' | 'unavailable' | 'resume',
  flags: StoreFlags & { readonly store: string },
  namesRegions: boolean,
): Promise<ExitCode> {
  if (namesRegions) {
    throw new UsageError('--store and a choice of regions cannot be used together', 'omit one of them');
  }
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
): Promise<ExitCode> {
  const admin = await session.admin();
  const { force = false, dryRun = false } = flags;
  const pause = (): Promise<StoreInfo> =>
    admin.maintenance.setStore(id, to, {
      ...session.limits(),
      ...expectedVersion(flags),
      ...(flags.for === undefined ? {} : { forMs: flags.for }),
      force,
      dryRun,
    });
  const store = await (dryRun || flags.detach === true ? pause() : caughtUp(session, pause));
  if (dryRun) {
    await session.printer.note(
      `dry run: ${formatNumberOf(store.leaderCount, 'leader')} would leave store ${id}; nothing was changed`,
    );
    return show(session, store);
  }
  if (flags.detach === true) {
    return show(session, store);
  }
  const left = await until(session, admin, id, {
    isDone: (one) =>
      one.pause === undefined || (one.pause.leadersLeft === 0 && (one.pause.unavailable !== true || isOff(one))),
    line: ({ pause }) =>
      pause?.leadersLeft === 0
        ? `waiting until store ${id} has closed its database`
        : `store ${id} still holds ${formatNumberOf(pause?.leadersLeft ?? 0, 'leader')} that could move to other stores`,
    limitMs: Number.POSITIVE_INFINITY,
    hint: `find out why they have not moved: braid ctl region list --store ${id}`,
  });
  if (left.pause === undefined) {
    throw new DeadlineExceededError(`the pause of store ${id} expired before its leaders had moved`, {
      hint: 'pause it again with a longer --for',
    });
  }
  if (to === 'paused' && (store.pause?.leadersLeft ?? 0) > 0) {
    await rest(FOLLOW_MS, session.signal);
  }
  const next =
    to === 'paused'
      ? 'has transferred its leaders: you can restart it'
      : left.isClosed === true
        ? 'has closed its database: you can work on its disk'
        : 'is unreachable: make sure that it is stopped before you work on its disk';
  await session.printer.note(`store ${id} ${next}, then: braid ctl maintenance resume --store ${id}`);
  return show(session, left);
}

const isOff = ({ isClosed, lastHeartbeatAgeMs, state }: StoreInfo): boolean =>
  isClosed === true || (lastHeartbeatAgeMs === undefined ? state !== 'up' : lastHeartbeatAgeMs >= SILENT_MS);

/** Tries again while other stores have their data only almost: a leader that is new does not know it of them either. */
async function caughtUp(session: Session, pause: () => Promise<StoreInfo>): Promise<StoreInfo> {
  const limitMs = performance.now() + Math.min(session.leftMs, CATCH_UP_MS);
  for (;;) {
    try {
      return await pause();
    } catch (error) {
      const isPassing = error instanceof RefusedError && error.details['passing'] === 'true';
      if (!isPassing || performance.now() > limitMs) {
        throw error;
      }
      await rest(POLL_MS, session.signal);
      session.signal.throwIfAborted();
    }
  }
}

async function resumeStore(session: Session, id: number, flags: StoreFlags): Promise<ExitCode> {
  const admin = await session.admin();
  const expected = { ...session.limits(), ...expectedVersion(flags) };
  const before = await admin.store(id, session.limits());
  if (before.pause === undefined && before.state === 'removing') {
    return show(
      session,
      await admin.setStoreState(id, 'up', { ...expected, ...(flags.dryRun === true ? { dryRun: true } : {}) }),
    );
  }
  const store = await admin.maintenance.setStore(id, 'available', { ...expected, dryRun: flags.dryRun ?? false });
  if (flags.dryRun === true || flags.detach === true) {
    return show(session, store);
  }
  // The next store may rest only when this one is there again with all it missed.
  const sinceMs = performance.now();
  const isHeard = ({ lastHeartbeatAgeMs, isClosed, storageError }: StoreInfo, askedMs: number): boolean =>
    isClosed !== true &&
    storageError === undefined &&
    lastHeartbeatAgeMs !== undefined &&
    lastHeartbeatAgeMs < askedMs - sinceMs;
  const back = await until(session, admin, id, {
    isDone: (one, askedMs) => isHeard(one, askedMs) && !one.isStopping && one.pendingPeerCount === 0,
    line: (one, askedMs) =>
      isHeard(one, askedMs)
        ? `store ${id} is back; ${one.pendingPeerCount} of its replicas are catching up`
        : one.storageError === undefined
          ? `waiting for the next report of store ${id}`
          : `store ${id} cannot use its disk: ${one.storageError.reason}`,
    limitMs: BACK_MS,
    hint: `the store was resumed; check it with: braid ctl store show ${id}`,
  });
  return show(session, back);
}

interface Goal {
  /** @param askedMs when the answer was asked for */
  readonly isDone: (store: StoreInfo, askedMs: number) => boolean;
  readonly line: (store: StoreInfo, askedMs: number) => string;
  readonly limitMs: number;
  readonly hint: string;
}

async function until(session: Session, admin: AdminClient, id: number, goal: Goal): Promise<StoreInfo> {
  const limitMs = performance.now() + (session.isTimeoutGiven ? session.leftMs : goal.limitMs);
  const ended = new WaitEndedError(
    `stopped waiting; the change remains in effect, check it with: braid ctl store show ${id}`,
  );
  let shown = '';
  for (;;) {
    const askedMs = performance.now();
    const store = await admin.store(id, { signal: session.signal }).catch((error: unknown) => {
      throw session.signal.aborted ? ended : error;
    });
    if (goal.isDone(store, askedMs)) {
      return store;
    }
    const line = goal.line(store, askedMs);
    if (line !== shown) {
      shown = line;
      await session.printer.note(line);
    }
    if (performance.now() > limitMs) {
      throw new DeadlineExceededError(line, { hint: goal.hint });
    }
    await rest(POLL_MS, session.signal);
    if (session.signal.aborted) {
      throw ended;
    }
  }
}

async function show(session: Session, store: StoreInfo): Promise<ExitCode> {
  await session.printer.single(storeSingle(store));
  return EXIT_DONE;
}
