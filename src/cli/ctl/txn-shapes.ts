/** How `braid ctl txn` shows locks, waits and safe points. Timestamps are strings in JSON, which has no numbers of that size. */
import type { TransactionLock, TransactionStatus } from '../../client/admin/transactions.ts';
import { elapsedMs } from '../../meta/timeline.ts';
import type { ListShape } from '../output/printer.ts';
import { formatAge, formatKey, type KeyFormat } from '../text-form.ts';

/** TiKV's clients say "forever" with the largest number. */
const FOREVER_SECONDS: number = 100 * 365 * 86_400;

export const lockShape = (format: KeyFormat): ListShape<TransactionLock> => ({
  kind: 'LockList',
  columns: [
    { head: 'key', cell: ({ key }) => formatKey(key, format) },
    { head: 'type', cell: ({ type }) => type },
    { head: 'transaction', cell: ({ startTs }) => String(startTs) },
    { head: 'age', cell: ({ ageMs }) => formatAge(ageMs), value: ({ ageMs }) => ageMs, align: 'right' },
    { head: 'primary', cell: ({ primary }) => formatKey(primary, format) },
    { head: 'waiters', cell: ({ waiters }) => waiters, align: 'right' },
    { head: 'state', cell: ({ state }) => state },
    { head: 'explanation', cell: ({ explanation }) => explanation },
  ],
  toObject: (lock) => ({
    ...lock,
    key: formatKey(lock.key, format),
    primary: formatKey(lock.primary, format),
    startTs: String(lock.startTs),
  }),
  name: ({ key }) => formatKey(key, format),
});

export const waitShape = (format: KeyFormat): ListShape<TransactionStatus['waits'][number]> => ({
  kind: 'LockWaitList',
  columns: [
    { head: 'waiter', cell: ({ waiter }) => String(waiter) },
    { head: 'key', cell: ({ key }) => formatKey(key, format) },
    { head: 'holder', cell: ({ holder }) => String(holder) },
  ],
  toObject: ({ waiter, key, holder }) => ({
    waiter: String(waiter),
    key: formatKey(key, format),
    holder: String(holder),
  }),
  name: ({ waiter }) => String(waiter),
});

export interface SafePointRow {
  readonly type: 'gc' | 'outcome' | 'service';
  readonly service: string | null;
  readonly timestamp: string;
  /** It is null for a safe point that has never moved. */
  readonly ageMs: number | null;
  readonly expiresInMs: number | null;
}

export function safePointRows(status: TransactionStatus): SafePointRow[] {
  const { nowTs, jumps = [], safePoint, outcomeSafePoint, services } = status;
  const row = (type: SafePointRow['type'], ts: bigint): SafePointRow => ({
    type,
    service: null,
    timestamp: String(ts),
    ageMs: ts === 0n ? null : elapsedMs(jumps, ts, nowTs),
    expiresInMs: null,
  });
  return [
    row('gc', safePoint),
    row('outcome', outcomeSafePoint),
    ...services.map(({ id, safePoint: ts, ttlSeconds }) => ({
      ...row('service', ts),
      service: id,
      expiresInMs: ttlSeconds > FOREVER_SECONDS ? null : ttlSeconds * 1000,
    })),
  ];
}

export const SAFE_POINT_SHAPE: ListShape<SafePointRow> = {
  kind: 'SafePointList',
  columns: [
    { head: 'type', cell: ({ type }) => type },
    { head: 'service', cell: ({ service }) => service ?? '' },
    { head: 'timestamp', cell: ({ timestamp }) => timestamp },
    {
      head: 'age',
      cell: ({ ageMs }) => (ageMs === null ? '' : formatAge(ageMs)),
      value: ({ ageMs }) => ageMs ?? 0,
      align: 'right',
    },
    {
      head: 'expires in',
      cell: ({ expiresInMs }) => (expiresInMs === null ? '' : formatAge(expiresInMs)),
      align: 'right',
    },
  ],
  toObject: (row) => ({ ...row }),
  name: ({ type, service }) => service ?? type,
};
