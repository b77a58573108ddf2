/** The limits and time constants of the SDK's transactions. The limit of bytes is in `meta/txn.ts`. */
import { MIB } from '../../base/units.ts';

/** The most keys that one transaction may write. */
export const TRANSACTION_KEYS_MAX = 250_000;

/** A one-phase commit is one Raft entry, so a larger transaction takes two phases even if a single region has all of its keys. */
export const ONE_PHASE_KEYS_MAX = 2048;
export const ONE_PHASE_BYTES_MAX: number = 2 * MIB;
/** A transaction across regions with at most this many keys commits its primary's region last, in one phase. */
export const PRIMARY_LAST_KEYS_MAX = 64;

/** Locks outlive their last sign of life by this long. After that, any store may roll the transaction back. */
export const LOCK_TTL_MS = 3000;
export const HEARTBEAT_MS = 1000;

/** A prewrite waits this long for a lock, and a validation up to twice as long. Both hold locks themselves, so they may be in a deadlock. */
export const COMMIT_LOCK_WAIT_MS = 50;
/** How long one request of a read, or an addition, waits at the store for a lock. A read repeats it until its deadline. */
export const READ_LOCK_WAIT_MS = 1000;

/** After a conflict, a transaction with at most this many keys locks its regions one after another. */
export const IN_ORDER_KEYS_MAX = 16;

/** The least time that is allowed for committing or removing the remaining locks after the caller has its answer. */
export const CLEANUP_TIMEOUT_MS = 5000;

/** A transaction takes timestamps after this many of its runs have found no consistent state without them. */
export const INTERRUPTIONS_MAX = 3;
