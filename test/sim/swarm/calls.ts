/** The workload: one function for each public data call, all on the same keys. `swarm.test.ts` fails if a call is missing. */
import { DELETE } from '../../../src/client/kv/update.ts';
import { resultsOf } from '../../../src/client/kv/batch.ts';
import type { Lock } from '../../../src/client/coordination/lock.ts';
import type { WriteOp } from '../../../src/client/kv/kv-types.ts';
import type { Transaction, TransactionOptions } from '../../../src/client/txn/transaction.ts';
import { toText } from '../full-clients.ts';
import { withKnownOutcome } from '../transactions/sdk-client.ts';
import { WorldError } from '../world-error.ts';
import type { Read, Step, Write } from './model.ts';
import { anyRead, drawScan, READS, scanned } from './reads.ts';
import { type Call, exists, holds, not, refuse, shows, textOf, type User } from './user.ts';
import { WATCHES } from './watches.ts';
import { prefix } from '../../../src/client/kv/ranges.ts';

/** A lock has a record of its own format, so its key is outside the shared ones. The writes that it guards are not. */
export const LOCK_KEY = 'lock';

/** A plain call reads each of its keys at a moment of its own. */
const plainRead =
  (call: string, read: (user: User, db: User['db']) => Promise<Read[]>) =>
  async (user: User): Promise<void> => {
    const fromMs = user.model.nowMs();
    (await read(user, user.view())).forEach((one) => user.saw(call, fromMs, [one]));
  };

const putOrDelete = (user: User, key: string, ttlMs: Write['ttlMs']): Write =>
  user.rng.chance(0.2) ? { key, type: 'delete' } : user.newPut(key, ttlMs);

/** The first write is a put, by whose value the model recognizes a transaction. */
const someWrites = (user: User, ttlMs: number | undefined): Write[] =>
  user.someKeys().map((key, i) => (i === 0 ? user.newPut(key, ttlMs) : putOrDelete(user, key, ttlMs)));

async function writeIf<T>(
  user: User,
  call: string,
  write: Write,
  condition: Read | undefined,
  sent: Promise<T>,
  isWritten: (result: T) => boolean = () => true,
): Promise<T> {
  const step = user.begin(call, [write], condition && [condition]);
  const result = await user.settle(() => step, sent, isWritten);
  if (!isWritten(result)) {
    user.saw(`the refused ${call}`, step.fromMs, [not(condition!)]);
  }
  return result;
}

async function transaction(user: User, guard: TransactionOptions = {}): Promise<void> {
  const { rng, model } = user;
  const options = {
    ...guard,
    ...user.option('attemptsMax', 1 + rng.below(3)),
    ...user.option('isolation', rng.pick(['snapshot', 'serializable'] as const)),
  };
  const fromMs = model.nowMs();
  let step: Step | undefined;
  const done = user.view().transaction(async (tx) => {
    refuse(step);
    const attempt = (step = user.begin('transaction', [], [], fromMs));
    const reads = (await Promise.all(Array.from({ length: rng.below(3) }, () => anyRead(user, tx)))).flat();
    user.saw('the reads of a transaction', fromMs, reads);
    await user.think(rng.pick([1, 1, user.habits.thinkMs]));
    const ttl = user.ttl();
    const writes = rng.chance(0.2) ? [] : someWrites(user, ttl.ttlMs);
    attempt.writes.push(...writes);
    if (writes.length > 0 && options.isolation !== 'snapshot' && rng.chance(0.15)) {
      const { keys, range } = user.span();
      const others = keys.filter((key) => writes.every((write) => write.key !== key));
      tx.deleteRange(range);
      attempt.writes.push(...others.map((key): Write => ({ key, type: 'delete' })));
    }
    // Snapshot isolation checks only for writes, so a value that was read may have expired by the commit.
    attempt.reads.push(...(options.isolation === 'snapshot' ? [] : reads));
    for (const write of writes) {
      if (write.type === 'put' && Number(textOf(write)) % 6 === 0) {
        tx.delete(write.key);
        tx.add(write.key, Number(textOf(write)), ttl);
      } else if (write.type === 'put' && Number(textOf(write)) % 3 === 0) {
        tx.delete(write.key);
        await tx.increment(write.key, Number(textOf(write)), ttl);
      } else if (write.type === 'put' && Number(textOf(write)) % 6 === 1) {
        tx.put(write.key, 'replaced', ttl);
        await tx.update(write.key, () => textOf(write));
      } else if (write.type === 'put') {
        tx.put(write.key, textOf(write)!, ttl);
      } else {
        tx.delete(write.key);
      }
      if ((await tx.get(write.key)) !== textOf(write)) {
        throw new WorldError('W3', `${attempt.text} does not see its own write to ${write.key}`);
      }
    }
  }, options);
  await user.settle(() => step, done);
}

/** Reads a few keys of one region one after another, and increments or updates one. So it needs no timestamps. */
async function smallTransaction(user: User): Promise<void> {
  const { rng, model, client, habits } = user;
  const options = user.option('isolation', rng.pick(['snapshot', 'serializable'] as const));
  const fromMs = model.nowMs();
  let step: Step | undefined;
  const body = async (tx: Transaction<string, string>): Promise<void> => {
    refuse(step);
    const attempt = (step = user.begin('transaction', [], [], fromMs));
    const [key, ttl] = [await user.expiringKey(), user.ttl()];
    const reads: Read[] = [];
    let current: string | undefined;
    try {
      for (let n = rng.below(3); n > 0; n--) {
        const other = rng.pick(model.keysNear(key));
        reads.push(rng.chance(0.3) ? exists(other, await tx.has(other)) : holds(other, await tx.get(other)));
        await user.think(rng.pick([1, habits.thinkMs]));
      }
      current = await tx.get(key);
      reads.push(holds(key, current));
    } finally {
      // An attempt that a read ends has still seen the earlier ones.
      user.saw('the reads of a transaction', fromMs, reads);
    }
    if (rng.chance(0.2)) {
      return;
    }
    const increments = rng.chance(0.5);
    const keepsTtl = current !== undefined && (increments || ttl.ttlMs === undefined);
    const write = user.newPut(key, keepsTtl ? 'kept' : ttl.ttlMs);
    attempt.writes.push(write);
    attempt.reads.push(...(options.isolation === 'snapshot' ? [] : reads));
    await (increments
      ? tx.increment(key, write.value! - Number(current ?? 0), keepsTtl ? {} : ttl)
      : tx.update(key, () => textOf(write), ttl));
  };
  const done = withKnownOutcome(client.host.clock, habits.timeoutMs, () => user.db.transaction(body, options));
  await user.settle(() => step, done);
}

const tenure = ({ habits }: User): { ttlMs: number } => ({ ttlMs: Math.max(1_000, habits.ttlMs) });

async function underLock(user: User, lock: Lock | undefined): Promise<void> {
  if (lock !== undefined) {
    user.onGrant(lock);
    await transaction(user, user.option('ifHolding', lock));
  }
}

async function withLock(user: User, granted: Promise<Lock | undefined>): Promise<void> {
  await using lock = await granted;
  await underLock(user, lock);
}

export const CALLS: Readonly<Record<string, Call>> = {
  ...WATCHES,
  get: plainRead('get', (user, db) => READS.get(user, db)),
  getMany: plainRead('getMany', (user, db) => READS.getMany(user, db)),
  has: plainRead('has', (user, db) => READS.has(user, db)),
  scan: plainRead('scan', async (user, db) => {
    const { keys, range, options } = drawScan(user);
    const resume = keys.length > 2 ? user.option('resume', keys[0]!) : {};
    const rows = await db
      .scan(range, {
        ...options,
        ...resume,
        ...user.option('copy', false),
        ...user.option('pageSize', 1 + user.rng.below(2)),
      })
      .toArray();
    return scanned(keys.slice(Number('resume' in resume)), rows, options.limit);
  }),
  page: plainRead('page', (user, db) => READS.page(user, db)),
  count: plainRead('count', async (user, db) => {
    const { keys, range } = user.span();
    const counted = (await db.count(range)).keys;
    if (counted > keys.length) {
      throw new WorldError('W3', `the count of ${keys.join()} was ${counted}`);
    }
    return counted % keys.length === 0 ? keys.map((key) => exists(key, counted > 0)) : [];
  }),
  ttl: plainRead('ttl', async (user, db) => {
    const { model } = user;
    const [key, fromMs] = [user.key(), model.nowMs()];
    const leftMs = await db.ttl(key);
    return [leftMs === undefined ? holds(key, undefined) : expiresIn(user, key, fromMs, leftMs)];
  }),

  async put(user: User): Promise<void> {
    const options = {
      ...user.ttl(),
      ...user.option('ifAbsent', user.rng.chance(0.5)),
      ...user.option('details', true),
    };
    const write = user.newPut(user.key(), options.ttlMs);
    const [{ key }, value, fromMs] = [write, textOf(write)!, user.model.nowMs()];
    const condition = options.ifAbsent === true ? holds(key, undefined) : undefined;
    const result = await writeIf(
      user,
      'put',
      write,
      condition,
      user.view().put(key, value, options),
      ({ written }) => written,
    );
    if (result.written) {
      user.saw('the result of a put', fromMs, [{ ...shows(key, { ...result, value }), ignoresExpiry: true }]);
    }
  },

  async delete(user: User): Promise<void> {
    const key = user.key();
    const write: Write = { key, type: 'delete' };
    const revision = user.uses('ifRevision') ? (await user.db.get(key, { details: true }))?.revision : undefined;
    await (revision === undefined
      ? writeIf(
          user,
          'delete',
          write,
          undefined,
          user.view().delete(key, { timeoutMs: user.habits.timeoutMs, ...user.option('details', true) }),
        )
      : writeIf(
          user,
          'delete',
          write,
          shows(key, { revision }),
          user.view().delete(key, { ifRevision: revision }),
          ({ deleted }) => deleted,
        ));
  },

  async compareAndSwap(user: User): Promise<void> {
    const [key, ttl] = [await user.expiringKey(), user.ttl()];
    const found = await user.db.get(key, { details: true });
    await user.think();
    const write = putOrDelete(user, key, ttl.ttlMs);
    const options = { value: textOf(write), ...(write.type === 'put' && ttl), ...user.option('details', true) };
    const [revision, fromMs] = [user.uses('ifRevision') ? found?.revision : undefined, user.model.nowMs()];
    const sent =
      revision === undefined
        ? user.view().compareAndSwap(key, { ...options, expected: found?.value })
        : user.view().compareAndSwap(key, { ...options, ifRevision: revision });
    const condition = shows(key, found && { value: found.value, revision });
    const { previous } = await writeIf(user, 'compareAndSwap', write, condition, sent, ({ swapped }) => swapped);
    user.saw('the result of a compareAndSwap', fromMs, [holds(key, previous)]);
  },

  async update(user: User): Promise<void> {
    const [key, ttl, fromMs] = [user.key(), user.ttl(), user.model.nowMs()];
    let step: Step | undefined;
    const change = (current: string | undefined): string | typeof DELETE => {
      const write = putOrDelete(user, key, ttl.ttlMs ?? 'kept');
      refuse(step);
      step = user.begin('update', [write], [holds(key, current)], fromMs);
      return textOf(write) ?? DELETE;
    };
    await user.settle(() => step, user.view().update(key, change, ttl));
  },

  async increment(user: User): Promise<void> {
    const [key, ttl, value] = [await user.expiringKey(), user.ttl(), user.model.unique()];
    const step = user.begin('increment', [{ key, type: 'increment', value, ...ttl }]);
    const sum = await user.settle(() => step, user.view().increment(key, value, ttl));
    step.reads.push(holds(key, sum === value ? undefined : String(sum - value)));
  },

  async touch(user: User): Promise<void> {
    const [key, ttlMs, fromMs] = [
      await user.expiringKey(),
      user.rng.chance(0.1) ? Infinity : user.habits.ttlMs,
      user.model.nowMs(),
    ];
    if (
      await writeIf(
        user,
        'touch',
        { key, type: 'touch', ttlMs },
        exists(key, true),
        user.view().touch(key, ttlMs),
        Boolean,
      )
    ) {
      user.saw('the result of a touch', fromMs, [{ ...expiresIn(user, key, fromMs, ttlMs), ignoresExpiry: true }]);
    }
  },

  async writeMany(user: User): Promise<void> {
    const [ttl, options] = [user.ttl(), user.option('atomic', user.rng.pick([true, 'region'] as const))];
    const writes = someWrites(user, ttl.ttlMs).filter(({ type }) => type === 'put' || options.atomic !== 'region');
    const steps = (options.atomic === true ? [writes] : writes.map((write) => [write])).map((part) =>
      user.begin('writeMany', part),
    );
    const ops = writes.map(
      ({ key, value }): WriteOp<string, string> =>
        value === undefined ? { type: 'delete', key } : { type: 'put', key, value: String(value), ...ttl },
    );
    const results = await resultsOf(user.view().writeMany(ops, options));
    steps.forEach((step, i) => {
      const result = results[i]!;
      if (result.type === 'written') {
        user.acknowledge(step);
      } else if (result.error.outcome === 'not-applied') {
        refuse(step);
      }
    });
  },

  async deleteRange(user: User): Promise<void> {
    const { keys, range } = user.span();
    const steps = keys.map((key) => user.begin('deleteRange', [{ key, type: 'delete' }]));
    await user.view().deleteRange(range, { timeoutMs: user.habits.timeoutMs, ...user.option('details', true) });
    steps.forEach((step) => user.acknowledge(step));
  },

  transaction,
  smallTransaction,

  async snapshot(user: User): Promise<void> {
    const step = user.begin('snapshot');
    await using snapshot = await user.settle(() => step, user.db.snapshot(user.option('range', prefix('k'))));
    for (let n = 0; n < 3; n++) {
      await user.think();
      step.reads.push(...(await anyRead(user, snapshot)));
    }
  },

  /** Reads as `braid backup` does. */
  async backup(user: User): Promise<void> {
    const [{ keys, range }, step] = [user.span(), user.begin('backup')];
    const snapshot = await user.settle(
      () => step,
      user.db.admin().regionData({ timeoutMs: user.habits.timeoutMs }).snapshot([range]),
    );
    try {
      const rows = [];
      for await (const page of snapshot.pages(range)) {
        rows.push(...page.map((entry) => ({ ...entry, key: toText(entry.key), value: toText(entry.value) })));
        await user.think();
      }
      step.reads.push(...scanned(keys, rows));
    } finally {
      await snapshot.close();
    }
  },

  lock: (user: User) =>
    user.db.lock(LOCK_KEY, { ...tenure(user), timeoutMs: user.habits.timeoutMs }, (lock) => underLock(user, lock)),
  tryLock: (user: User) => withLock(user, user.db.tryLock(LOCK_KEY, tenure(user))),
  election: (user: User) =>
    withLock(
      user,
      user.db.election(LOCK_KEY).campaign(user.client.name, { ...tenure(user), timeoutMs: user.habits.timeoutMs }),
    ),

  async lease(user: User): Promise<void> {
    await using lease = await user.db.lease(tenure(user));
    for (const key of user.someKeys().slice(0, 2)) {
      const write = user.newPut(key, 'leased');
      // An increment or an update keeps the expiry, and so the key stays in the lease.
      const expiring: Read = { key, text: 'a value with a TTL', fits: (entry) => Number.isFinite(entry?.expireAtMs) };
      user.begin(
        'the upkeep of a lease',
        [
          { key, type: 'touch', ttlMs: 'leased' },
          { key, type: 'delete' },
        ],
        [expiring],
      );
      await writeIf(user, 'lease.put', write, undefined, lease.put(key, textOf(write)!));
    }
    await user.think(4 * user.habits.thinkMs);
    await transaction(user, user.option('ifHolding', lease));
  },
};

function expiresIn({ model }: User, key: string, fromMs: number, leftMs: number): Read {
  const untilMs = model.nowMs();
  return {
    key,
    text: `a TTL of ${leftMs} ms`,
    fits: (entry) =>
      entry !== undefined &&
      entry.expireAtMs >= fromMs + leftMs - model.slackMs &&
      entry.expireAtMs <= untilMs + leftMs + model.slackMs,
  };
}
