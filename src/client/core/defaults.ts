/** All limits and defaults of the SDK. Users can change those that appear in `ConnectOptions`. */
import { assert } from '../../base/assert.ts';
import { KIB, MIB } from '../../base/units.ts';

export const NAME_DEFAULT = 'braid-client';

/** The maximum size of a key that is written. This is the server's limit. */
export const KEY_BYTES_MAX: number = 8 * KIB;
/** The maximum size of a key and its value together, because one write must fit into one Raft entry. */
export const ENTRY_BYTES_MAX: number = 8 * MIB;
/** The timeout of a call unless the caller gives one. It covers routing, queueing, retries and the network. */
export const TIMEOUT_MS_DEFAULT = 5000;
/** The maximum timeout, which is the longest delay that the platform's timers support. */
export const TIMEOUT_MS_MAX: number = 2 ** 31 - 1;
export const CONNECT_TIMEOUT_MS_DEFAULT = 5000;
/** How long `close` waits for running calls. */
export const DRAIN_MS_DEFAULT = 5000;

/** The maximum number of accepted but unanswered calls across all stores. Further calls fail with `QueueFullError`. */
export const QUEUE_MAX_DEFAULT = 65_536;
/** The same limit for keep-alive calls, which are counted separately. */
export const KEEP_ALIVES_MAX = 65_536;
/** The maximum number of unanswered commands sent to one store. Further commands wait in the client. */
export const IN_FLIGHT_PER_STORE_DEFAULT = 4096;
/** This many renewals of leases and locks, and calls that start watches, may run at a time. More run only while they stay fast. */
export const RUNNING_RENEWALS = 256;
export const RUNNING_WATCH_STARTS = 64;
/** The maximum number of cached regions. The least recently used ones are evicted. */
export const REGION_CACHE_MAX_DEFAULT = 100_000;

/** The maximum number of commands in one message of the batch stream. Clients and servers of this protocol share this limit. */
export const BATCH_COMMANDS_MAX = 128;
/** No more commands are added to a message once it carries this many key and value bytes. */
export const BATCH_BYTES_TARGET: number = 1 * MIB;

/** The first delay of every exponential backoff. */
export const BACKOFF_BASE_MS = 2;
/** The maximum delay between two attempts of one call to a region. */
export const REGION_BACKOFF_CAP_MS = 500;
/** The maximum delay between two probes of one store or of PD. */
export const STORE_BACKOFF_CAP_MS = 1000;
/** The maximum number of consecutive retries without a delay. A retry is immediate when the refusal names a better route. */
export const IMMEDIATE_RETRIES_MAX = 3;

/** The timeout of a request that a follower or a PD member holds during an election, and the least interval between two of them. */
export const LEADER_WAIT_TIMEOUT_MS = 4000;
export const LEADER_WAIT_INTERVAL_MS = 500;

/** The timeout of one health probe, including the probe that precedes the first command to a store. */
export const PROBE_TIMEOUT_MS = 1000;
/**
 * The probe timeout grows with each connection attempt up to this limit, because a distant or busy store needs several slow round
 * trips to connect.
 */
export const PROBE_TIMEOUT_MS_MAX = 4000;
/** A store is probed when it has unanswered commands and has sent nothing for this long. */
export const STALL_MS = 1000;
/**
 * With follower reads or nearest reads in flight, a store is probed after this shorter silence. The reads leave it if the probe takes
 * this much longer than a round trip.
 */
export const REPLICA_SILENCE_MS = 200;
/** The timeout of one attempt of a routing call to one PD endpoint. */
export const PD_TRY_TIMEOUT_MS = 2000;
/** The timeout of one attempt of a query to the administration service, whose responses may be large. */
export const ADMIN_TRY_TIMEOUT_MS = 4000;
/** The maximum number of concurrent lookups of unknown regions. Each lookup fetches many regions. */
export const LOOKUPS_MAX = 4;
/** The maximum number of concurrent reloads of cached regions. */
export const RELOADS_MAX = 16;
/** The number of regions fetched by one lookup of a key that is in no cached region. */
export const LOOKUP_REGIONS = 32;
/** The number of regions fetched by one page of `regions()`. */
export const REGIONS_PAGE = 256;

/** The number of entries that a scan requests at a time. */
export const SCAN_PAGE_DEFAULT = 256;
/** If the user sets no page size, a long scan requests more and more pages at a time, up to this many entries. */
export const SCAN_ASK_MAX = 2048;
export const SCAN_PAGE_MAX = 10_240;
/** A scan asks for fewer entries after a page with more bytes than this. */
export const SCAN_PAGE_BYTES_TARGET: number = 2 * MIB;

/** The maximum number of keys in one batch read, and of operations in one non-atomic batch write. */
export const BATCH_KEYS_MAX = 512;
/** The target number of key and value bytes in one non-atomic batch write. */
export const BATCH_WRITE_BYTES_TARGET: number = 1 * MIB;
/** The maximum number of sub-requests that one batch call has in flight. */
export const BATCH_GROUPS_MAX = 64;

/** The maximum time for which the administration service delays its response to a query about an operator. */
export const OPERATOR_WAIT_MS_MAX = 10_000;

/** The maximum length of the name of the actor who makes a change. */
export const ACTOR_CHARS_MAX = 128;

assert(BATCH_BYTES_TARGET <= ENTRY_BYTES_MAX, 'a message target above the entry limit would never close');
assert(SCAN_PAGE_DEFAULT <= SCAN_PAGE_MAX, 'default page above the maximum');
assert(REGION_BACKOFF_CAP_MS <= STORE_BACKOFF_CAP_MS, 'a region must not wait longer than a store');

export { AFTER_DRAIN, DRAINED } from '../../meta/maintenance.ts';
