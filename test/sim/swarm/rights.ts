/**
 * Runs the clients of the swarm as a user that may write only the shared keys and the lock. An administrator, the neighbor, writes
 * foreign keys on both sides of them. These share regions, transactions and deleted ranges with the user's keys.
 *
 *   A1  No byte that a server sends to the user contains a foreign key or value.
 *   A2  A call for a foreign key is denied. The world also fails if any other call is denied.
 */
import { AppError } from '../../../src/base/app-error.ts';
import { toHex, utf8 } from '../../../src/base/bytes.ts';
import { range } from '../../../src/client/kv/ranges.ts';
import { toWireEpoch, toWirePeer } from '../../../src/codec/meta-wire.ts';
import { SILENT_LOGGER } from '../../../src/env/log.ts';
import { type Caller, type Identity, RpcError } from '../../../src/env/net.ts';
import { ReadContext } from '../../../src/gen/kvrpcpb.ts';
import { AccessTable } from '../../../src/meta/access.ts';
import { emptyEntry } from '../../../src/pd/documents/access-document.ts';
import { unaryCall } from '../../../src/rpc/call.ts';
import { tikvMethods } from '../../../src/rpc/services/tikv.ts';
import { AccessGate } from '../../../src/server/access/access-gate.ts';
import { wireMessage } from '../../support/wire-message.ts';
import type { FullCluster } from '../full-cluster.ts';
import { SimClock } from '../scheduler.ts';
import { limitsOf } from '../transactions/tikv-client.ts';
import { WorldError } from '../world-error.ts';
import { LOCK_KEY } from './calls.ts';
import type { Step } from './model.ts';
import { type Call, refuse, textOf, type User } from './user.ts';

/** Every foreign key and value ends with this text. Region boundaries are public, but an automatic split cuts its key before it. */
const MARK = 'FOREIGN';
const FOREIGN_KEYS = ['f1', 'f2', 'l1'].map((start) => `${start}/${MARK}`);
/** A denial repeats the key that was asked for, so the user asks for these, which have no mark. */
const BESIDE_FOREIGN = ['f', 'f1', 'f2/', 'l', 'l1/'];

const identityOf = (role: Identity['role'], name: string): Identity => ({
  role,
  name,
  fingerprint: name,
  keyFingerprint: name,
  expiryMs: Infinity,
  isRoleMissing: false,
});

/** Makes every host whose name begins with `client-` the user, and checks A1. */
export function limitClients(cluster: FullCluster, count: (check: string) => void): void {
  const { network, scheduler } = cluster;
  const table = new AccessTable();
  const write = ['k', LOCK_KEY].map((prefix) => toHex(utf8(prefix)));
  table.merge([{ ...emptyEntry('User', 'swarm', 1), fingerprints: ['swarm'], write }]);
  const gate = new AccessGate(
    { clock: new SimClock(scheduler, 0), log: SILENT_LOGGER },
    () => table,
    () => undefined,
  );
  const connection = { destroy: (): void => undefined, once: (): void => undefined };
  const [user, admin] = [identityOf('user', 'swarm'), identityOf('admin', 'admin')].map(
    (identity) => gate.admit(identity, { ...connection }) as Caller,
  );
  cluster.gate = gate;
  network.callerOf = ({ name }) => (name.startsWith('client-') ? user : admin);
  network.onReply = (client, method, reply) => {
    if (network.callerOf?.(client) !== user) {
      return;
    }
    count('replies to a user');
    const text = typeof reply === 'string' ? reply : Buffer.from(reply).toString('latin1');
    if (text.includes(MARK)) {
      const failure = new WorldError('A1', `${method} answered ${client.name} with ${JSON.stringify(text)}`);
      // The server would turn an error that is thrown here into a failed call.
      scheduler.at(
        0,
        () => {
          throw failure;
        },
        { node: 0, kind: 'foreign-key' },
      );
    }
  };
}

const foreignValue = ({ model }: User): string => `${model.unique()} ${MARK}`;

export const NEIGHBOR_CALLS: Readonly<Record<string, Call>> = {
  'a foreign put': (user) => user.db.put(user.rng.pick(FOREIGN_KEYS), foreignValue(user), user.ttl()),

  /** The lock on the user's key names a foreign key as its primary, unless the regions are in an order that prevents it. */
  async 'a transaction with foreign keys'(user: User): Promise<void> {
    const fromMs = user.model.nowMs();
    let step: Step | undefined;
    const done = user.db.transaction((tx) => {
      refuse(step);
      const write = user.newPut(user.key(), undefined);
      step = user.begin('transaction', [write], [], fromMs);
      tx.put(write.key, textOf(write)!);
      FOREIGN_KEYS.forEach((key) => tx.put(key, foreignValue(user)));
    });
    await user.settle(() => step, done);
  },

  /** A watch of the user must see this range without its foreign start. */
  async 'a range deletion from a foreign key'(user: User): Promise<void> {
    const step = user.begin('deleteRange', [{ key: user.keys[0]!, type: 'delete' }]);
    await user.db.deleteRange(range(FOREIGN_KEYS[1]!, user.keys[1]!));
    user.acknowledge(step);
  },
};

async function expectDenial(what: string, call: Promise<unknown>): Promise<void> {
  try {
    await call;
  } catch (error) {
    if (error instanceof AppError && error.code === 'PermissionDenied') {
      return;
    }
    throw error;
  }
  throw new WorldError('A2', `the user was allowed to make ${what}`);
}

/** Returns the calls of a user that tests the limits of its rights. */
export const probesOf = (cluster: FullCluster, count: (check: string) => void): Readonly<Record<string, Call>> => ({
  'a denied key': ({ db, rng }) => {
    const key = rng.pick(BESIDE_FOREIGN);
    return expectDenial(`a call for ${key}`, rng.chance(0.5) ? db.get(key) : db.put(key, 'denied'));
  },
  'a denied range': ({ db, rng }) => {
    const across = rng.pick([range('f', 'k~'), range('k', 'l~')]);
    return expectDenial('a scan of foreign keys', db.scan(across, { reverse: rng.chance(0.5) }).toArray());
  },

  /** Reads as a TiKV client with an outdated leader does. Stores forward such a read, and it meets the neighbor's locks. */
  async 'a read at any replica'(user: User): Promise<void> {
    const { core, host } = user.client;
    const key = utf8(user.key());
    const version = String(await core.timestamps.take(limitsOf(core)));
    const { region } = await core.locate(key, limitsOf(core));
    const peer = user.rng.pick(region.peers);
    const machine = cluster.machineOfStore(peer.storeId);
    if (machine?.store === undefined) {
      return;
    }
    const { redirects } = machine.store.counters;
    const { forwarded } = redirects;
    const context = wireMessage(ReadContext, {
      regionId: region.id,
      regionEpoch: toWireEpoch(region.epoch),
      peer: toWirePeer(peer),
    });
    const channel = host.net.dial(machine.address);
    try {
      const request = wireMessage(tikvMethods.kvGet.request, { context, key, version });
      await unaryCall(channel, tikvMethods.kvGet, request, { timeoutMs: 100 });
    } catch (error) {
      if (!(error instanceof RpcError)) {
        throw error;
      }
    } finally {
      channel.close();
    }
    if (redirects.forwarded > forwarded) {
      count('forwarded calls of a user');
    }
  },
});
