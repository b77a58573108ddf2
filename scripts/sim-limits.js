/**
 * The page sizes, batch sizes and table sizes that the profile `swarm` makes small. In the simulator's bundle, each of these constants
 * is a variable, and `globalThis.simLimits` has a function that sets it and returns its previous value. Limits above which the product
 * refuses valid input do not belong here.
 */
import { readFileSync } from 'node:fs';

const BY_FILE = {
  'base/steps': ['STEP_ITEMS'],
  'changestream/position': ['LISTED_MAX'],
  'changestream/progress-log': ['STEPS_MIN'],
  'client/admin/admin': ['REGION_PAGE'],
  'client/core/defaults': [
    'BATCH_BYTES_TARGET',
    'BATCH_COMMANDS_MAX',
    'BATCH_GROUPS_MAX',
    'BATCH_KEYS_MAX',
    'BATCH_WRITE_BYTES_TARGET',
    'LOOKUPS_MAX',
    'REGIONS_PAGE',
    'REGION_CACHE_MAX_DEFAULT',
    'RELOADS_MAX',
    'SCAN_ASK_MAX',
    'SCAN_PAGE_BYTES_TARGET',
    'SCAN_PAGE_DEFAULT',
  ],
  'client/core/key-set-turns': ['PASSES_MAX'],
  'client/core/locator': ['DROPPED_ROUTES_MAX'],
  'client/core/region-cache': ['EVICTION_STEPS_MAX'],
  'client/core/store-conn': ['RELEASED_MAX'],
  'client/kv/data-calls': ['DELETION_STEP_KEYS'],
  'client/kv/scan': ['REGIONS_AHEAD_MAX'],
  'client/txn/contention': ['OWN_TURN_KEYS_MAX'],
  'client/txn/limits': [
    'IN_ORDER_KEYS_MAX',
    'INTERRUPTIONS_MAX',
    'ONE_PHASE_BYTES_MAX',
    'ONE_PHASE_KEYS_MAX',
    'PRIMARY_LAST_KEYS_MAX',
  ],
  'client/txn/one-region-reads': ['REREAD_KEYS'],
  'client/txn/read-set': ['EXPIRING_KEYS_MAX'],
  'client/watch/initial-scan': ['NEWER_KEYS_MAX'],
  'kv/region-access': ['EXPIRED_PAGE_KEYS'],
  'kv/txn/collect': ['KEYS_PER_COMMAND'],
  'kv/txn/txn-access': ['KEYS_PER_COMMAND'],
  'pd/auditor': ['NOTES_PER_COMMAND_MAX'],
  'pd/cluster/statistics': ['PROBLEMS_PER_KIND_MAX'],
  'pd/cluster/vacated': ['FORMER_MAX'],
  'pd/documents/evacuation': ['MOVES_MAX'],
  'pd/documents/reconciler': ['BLOCKED_MAX', 'PARTITIONS_PER_ROUND_MAX'],
  'pd/documents/redirects': ['TIMED_MAX'],
  'pd/gc/readers': ['CLIENTS_MAX'],
  'pd/replication/group-fsm': ['APPEND_INFLIGHT_MAX', 'PASSING_MAX'],
  'pd/replication/term-log': ['REGIONS_PER_ENTRY_MAX'],
  'pd/schedule/coordinator': ['BLOCKED_MAX', 'SPLITS_MAX'],
  'pd/schedule/operator/controller': ['PROMOTIONS_MAX'],
  'pd/schedule/scheduler/balance-leader': ['CANDIDATES_MAX'],
  'pd/schedule/scheduler/balance-region': ['CANDIDATES_MAX'],
  'pd/schedule/scheduler/evict-leader': ['URGENT_MAX'],
  'pd/schedule/scheduler/grant-leader': ['CANDIDATES_MAX'],
  'pd/schedule/scheduler/random-pick': ['TRIES_MAX'],
  'pd/schedule/scheduler/recent-moves': ['MOVES_MAX'],
  'pd/schedule/split-requests': ['SPLITS_REFUSED_MAX'],
  'pd/schedule/wait-reasons': ['EXAMINED_MAX'],
  'pd/state/state-log': ['LOAD_PAGE_MAX'],
  'raft/unstable': ['COMPACT_SLOTS'],
  'region/apply/entries': ['ROUND_KEYS_MAX'],
  'region/apply/pipeline': ['BATCH_BYTES_MAX', 'BATCH_ENTRIES_MAX', 'FLIGHTS_MAX', 'JOINED_BYTES_MAX'],
  'region/apply/write-entry': ['ENTRY_KEYS_MAX'],
  'region/changes/capture': ['RANGES_MAX'],
  'region/changes/coverage': ['BOUND_BYTES_MAX', 'CACHED_MAX'],
  'region/changes/outdated': ['PARTS_MAX'],
  'region/changes/read': ['PAGE_CHANGES'],
  'region/changes/recorded-ranges': ['RANGES_PER_RECORD'],
  'region/changes/summaries': ['REGION_KEYS_MAX'],
  'region/changes/summary': ['KEY_BYTES_MAX', 'RANGES_MAX'],
  'region/consistency/hash': ['PAGE_KEYS'],
  'region/ending/region-owners': ['NEIGHBOURS_MAX', 'PAGE'],
  'region/fast-path/limits': ['BYTES_MAX', 'ENTRIES_MAX'],
  'region/fast-path/reads': ['KEYS_COMPARED_MAX', 'WAITING_READS_MAX'],
  'region/log/compaction': ['DELETE_BATCH_MAX'],
  'region/merge/merged-away': ['MERGED_AWAY_MAX'],
  'region/redirect/records': ['TRAILS_MAX', 'VERSIONS_MAX'],
  'region/snapshot/send': ['PAGE_KEYS'],
  'region/split/check': ['FOUND_KEYS_MAX'],
  'region/split/plan': ['KEYS_PER_COMMAND'],
  'region/split/size-scan': ['PAGE_KEYS'],
  'region/txn/collect': ['PAGE_KEYS'],
  'region/txn/lock-waits': ['TRACKED_KEYS_MAX'],
  'region/txn/scanned-ranges': ['SEARCHED_KEYS_MAX', 'SUSPECT_KEYS_MAX'],
  'region/write/delete-range': ['LOCK_PAGE_KEYS', 'VERSIONED_PAGE_KEYS'],
  'server/callers/request-memory': ['SMALL_MESSAGE_BYTES'],
  'server/pd/admin-service': ['EVENTS_PER_ANSWER_MAX', 'REGIONS_PER_ANSWER_MAX'],
  'server/service/batch-stream': ['PIECE_BYTES', 'REPLIES_PER_MESSAGE_MAX'],
  'server/service/changes-read': ['BEFORE_WRITER_MAX'],
  'server/service/count-call': ['PAGE_KEYS'],
  'server/service/data-scan': ['PAGE_KEYS'],
  'kv/lock/lock-service': ['REMEMBERED_MAX'],
  'server/service/large-reply': ['LARGE_REPLY_BYTES', 'PART_BYTES'],
  'server/service/raw/scan-views': ['SCAN_PAGE_PAIRS'],
  'server/transport/link': ['FRAME_BYTES_MAX'],
  'storage/metered-engine': ['BATCHED_KEYS_MAX', 'PAGE_RECORDS_MAX'],
  'storage/pages': ['DELETE_BATCH_MAX', 'PAGE_KEYS_MAX', 'PREFIX_BYTES'],
  'storage/read-batcher': ['IN_FLIGHT_BYTES_MAX', 'READ_BATCH_KEYS_MAX', 'SMALL_BATCH_BYTES'],
  'storage/region-records': ['PAGE_RECORDS'],
  'storage/state-index': ['ANSWER_KEYS_MAX', 'CHANGES_KIB_MAX', 'LOCKS_KIB_MAX', 'PAGE_KEYS', 'SLOTS'],
  'storage/values': ['COMPARISONS_MAX'],
  'storage/versions': ['KEYS_PER_READ', 'PAGE_KEYS', 'POINT_READS_MAX'],
  'store/jobs/abandoned-locks': ['KEYS_PER_READ', 'KEYS_PER_RESOLUTION', 'TRANSACTIONS_MAX'],
  'store/jobs/watched-expiry': ['ENTRIES_PER_TICK', 'SCAN_PAGE_KEYS', 'WATCHED_PAGES_MAX'],
  'store/raft-store': ['HANDOVERS_MAX'],
};

export const LIMITS = Object.entries(BY_FILE).flatMap(([file, names]) => names.map((name) => `${file} ${name}`));

function editOf(limit) {
  const [file, name] = limit.split(' ');
  const swap = `(value) => { const old = ${name}; ${name} = value; return old; }`;
  return {
    file: `src/${file}.ts`,
    find:
      new RegExp(`const ${name}(: number)? =`).exec(
        readFileSync(new URL(`../src/${file}.ts`, import.meta.url), 'utf8'),
      )?.[0] ?? `const ${name} =`,
    replace: `let ${name}_SWAP = ((globalThis.simLimits ??= {})['${limit}'] = ${swap}), ${name} =`,
  };
}

/** Adds the edits that make the limits variable to those of a planted defect. */
export const withVariableLimits = (defect) => ({
  name: defect?.name ?? 'of sim-limits.js',
  edits: [...(defect?.edits ?? []), ...LIMITS.map(editOf)],
});
