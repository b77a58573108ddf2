/**
 * What a store has checked or charged when a call arrived may be out of date after the call has waited. These rules hold for every
 * call with data, unary and batched. The requests come from the table of floods, so a new call is included automatically.
 */
import { expect, test } from 'vitest';
import { toHex, utf8 } from '../../src/base/bytes.ts';
import { KIB } from '../../src/base/units.ts';
import type { Braid } from '../../src/client/kv/kv.ts';
import { SILENT_LOGGER } from '../../src/env/log.ts';
import type { Caller } from '../../src/env/net.ts';
import { prefix } from '../../src/index.ts';
import { AccessTable } from '../../src/meta/access.ts';
import { emptyEntry } from '../../src/pd/documents/access-document.ts';
import { AccessGate } from '../../src/server/access/access-gate.ts';
import type { Account } from '../../src/server/callers/account.ts';
import { CalmCluster } from '../sim/calm-cluster.ts';
import type { Machine } from '../sim/full-cluster.ts';
import type { TxnConfig } from '../sim/transactions/case.ts';
import { Flooder } from '../support/neighbors/flooder.ts';
import { floodsFor } from '../support/neighbors/floods.ts';
import { problemOf, RawClient } from '../support/neighbors/raw-client.ts';
import { numbered } from '../support/stubs.ts';

const CLIENT = 'client-waits';
const FORM = { rows: 4, value: new Uint8Array(16), batchRows: 4, loops: 1, pointLoops: 1, isVersioned: true };
const CONFIG = { transactions: { tsoWindowMs: 5_000, historyMs: 600_000 } as TxnConfig };
/** This is enough for a message to arrive. */
const STEP_MS = 10;
let writeId = 0;
/** Stores accept any later term in a request. This one tells the test's writes from those of background work. */
const MARKER_TERM = 1_000_000;
const RELEASE_MS_MAX = 500;
/** The invariants get slower with every region, and most calls need a new one. */
const CALLS_PER_CLUSTER = 14;

const accountsOf = ({ callers }: Machine): Account[] => callers!.accounts().filter(({ name }) => name.includes(CLIENT));

/** Returns the names of everything that is charged to the client. */
const chargesOf = (machine: Machine): string[] =>
  accountsOf(machine).flatMap((account) => {
    const { subaccounts, longPollBytes, scanStreams, openCalls, requestBytes, queuedBytes, encodedBytes, flow } =
      account;
    const replyBytes = machine.callers!.replies.bytesOf(account);
    const charges = {
      clients: subaccounts.size,
      longPollBytes,
      scanStreams,
      openCalls,
      requestBytes,
      queuedBytes,
      encodedBytes,
      replyBytes,
      tasks: flow.waiting,
    };
    return Object.entries(charges).flatMap(([name, amount]) => (amount === 0 ? [] : [name]));
  });

async function lastingCharges(calm: CalmCluster, machine: Machine): Promise<string[]> {
  for (let ms = 0; ms < RELEASE_MS_MAX && chargesOf(machine).length > 0; ms += STEP_MS) {
    await calm.sleep(STEP_MS);
  }
  return chargesOf(machine);
}

/** Gives the client a new certificate, and returns a function that revokes it. The connection stays open, as it does while it drains. */
function issueCertificate({ cluster }: CalmCluster, { clock }: Machine): () => void {
  const table = new AccessTable();
  const gate = new AccessGate(
    { clock, log: SILENT_LOGGER },
    () => table,
    () => {},
  );
  const fingerprint = toHex(utf8(CLIENT));
  const caller = gate.admit(
    { role: 'admin', name: CLIENT, fingerprint, keyFingerprint: 'key', expiryMs: Infinity, isRoleMissing: false },
    { destroy: () => {}, once: () => {} },
  ) as Caller;
  cluster.network.callerOf = ({ name }) => (name === CLIENT ? caller : undefined);
  return () => {
    table.merge([emptyEntry('Revocation', fingerprint, 1)]);
    gate.enforce();
  };
}

function setWaiting(machine: Machine, isWaiting: boolean): void {
  const { read, write, keepAlive } = accountsOf(machine)[0]!.flow.queues;
  for (const queue of [read, write, keepAlive]) {
    queue.isPaused = isWaiting;
  }
}

/** Counts the writes that the store applies for the test's calls. */
function countWrites({ store }: Machine): { count: number } {
  const writes = { count: 0 };
  const write = store!.write.bind(store);
  store!.write = (request) =>
    write({
      ...request,
      respond: (outcome) => {
        writes.count += Number(outcome.type === 'ok' && request.header.term === MARKER_TERM);
        request.respond(outcome);
      },
    });
  return writes;
}

type Event = 'deadline' | 'revocation' | 'disconnect' | 'disconnect after the start' | 'nothing';

test('no call starts after its deadline, a revocation or a disconnect, and none stays charged', async () => {
  const floods = floodsFor(true);
  const script = async (calm: CalmCluster) => {
    const { cluster, admin } = calm;
    const store = (await admin.stores())[0]!;
    const machine = cluster.machineOfStore(store.id)!;
    const flooder = new Flooder((await cluster.connect('client-data', { timeoutMs: 20_000 })).core, store, FORM);
    const { net } = cluster.newHost(CLIENT);
    const writes = countWrites(machine);
    await flooder.setUp();
    for (const flood of floods.splice(0, CALLS_PER_CLUSTER)) {
      const data = await flooder.prepare(flood);
      /** Lets the event happen while the call waits for its caller's turn. */
      const send = async (event: Event, isUnary: boolean) => {
        const revoke = issueCertificate(calm, machine);
        const client = new RawClient(net.dial(store.address));
        await calm.sleep(STEP_MS);
        setWaiting(machine, true);
        writes.count = 0;
        const context = {
          ...flooder.context,
          ...(flood.call === 'BraidTxnCommit' && { writeId: ++writeId }),
          term: MARKER_TERM,
          maxExecutionDurationMs: event === 'deadline' ? STEP_MS : 0,
        };
        const reply = client.send(flood.call, { ...flood.request(data, 0), context }, isUnary);
        await calm.sleep(STEP_MS);
        expect(chargesOf(machine), flood.title).toContain('queuedBytes');
        if (event === 'revocation') {
          revoke();
        } else if (event === 'disconnect') {
          client.close();
        }
        await calm.sleep(STEP_MS);
        setWaiting(machine, false);
        if (event === 'disconnect after the start') {
          while (chargesOf(machine).includes('queuedBytes')) {
            await calm.sleep(0.5);
          }
          client.close();
        }
        const isServed = problemOf(await reply) === undefined;
        client.close();
        expect.soft(await lastingCharges(calm, machine), `${flood.title} after ${event}`).toEqual([]);
        return isServed || writes.count > 0;
      };
      for (const event of ['deadline', 'revocation', 'disconnect'] as const) {
        expect
          .soft([await send(event, false), await send(event, true)], `${flood.title} after ${event}`)
          .toEqual([false, false]);
      }
      // The wait alone refuses nothing. A capture is served only when it is repeated.
      expect.soft((await send('nothing', false)) || (await send('nothing', true)), flood.title).toBe(true);
      await send('disconnect after the start', false);
      await send('disconnect after the start', true);
    }
  };
  while (floods.length > 0) {
    await CalmCluster.run(['a'], script, CONFIG);
  }
});

const LARGE_KEYS = numbered(24, (i) => `large/${i}`);

/** These calls wait after they have started: for a change, for a lock, or for a slow line to take their replies. */
const LONG_WAITS: Record<string, (db: Braid) => Promise<unknown>> = {
  watch: (db) => db.watchKey('quiet')[Symbol.asyncIterator]().next(),
  lock: (db) => db.lock('held'),
  get: (db) => Promise.all(LARGE_KEYS.map((key) => db.get(key))),
  getMany: (db) => db.getMany(LARGE_KEYS),
  scan: (db) => db.scan(prefix('large/')).toArray(),
  'streamed scan': (db) => db.scan(prefix('large/'), { details: true }).toArray(),
};

test('a call that waits for long is not charged after its client has gone', () =>
  CalmCluster.run(['a'], async (calm) => {
    const { cluster, db } = calm;
    const machine = calm.machineOf((await calm.region('held')).leader);
    for (const key of LARGE_KEYS) {
      await db.put(key, new Uint8Array(96 * KIB));
    }
    await db.lock('held');
    for (const [name, call] of Object.entries(LONG_WAITS)) {
      const client = await cluster.connect(`${CLIENT}-${name}`, { timeoutMs: 60_000 });
      cluster.network.line(machine.host!.name, client.name).shape = { delayMs: 0, bytesPerSecond: 100 * KIB };
      call(client.braid).catch(() => {});
      await calm.sleep(800);
      expect.soft(chargesOf(machine), name).toContain('openCalls');
      client.kill();
      expect.soft(await lastingCharges(calm, machine), name).toEqual([]);
    }
  }));

test('a watch that waits gets no change that was written after its revocation', () =>
  CalmCluster.run(['a'], async (calm) => {
    const revoke = issueCertificate(calm, calm.machineOf((await calm.region('k')).leader));
    const changes = (await calm.cluster.connect(CLIENT)).braid.watchKey('k')[Symbol.asyncIterator]();
    const isDelivered = async (beforeWrite?: () => void) => {
      const next = changes.next().then(
        () => true,
        () => false,
      );
      await calm.sleep(500);
      beforeWrite?.();
      await calm.db.put('k', 'v');
      return Promise.race([next, calm.sleep(500).then(() => false)]);
    };
    expect([await isDelivered(), await isDelivered(revoke)]).toEqual([true, false]);
  }));
