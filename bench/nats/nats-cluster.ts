/** A key-value bucket of NATS JetStream on loopback, synced at every write. Its reads are not linearizable. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Kvm } from '@nats-io/kv';
import { connect, type NatsConnection } from '@nats-io/transport-node';
import type { BenchTarget } from '../../src/cli/bench/workload.ts';
import { BenchChild, freePorts, stopAll, versionOf, waitFor } from '../child-process.ts';

const READY_LIMIT_MS = 300_000;
const BUCKET = 'bench';

export const findNats = (): string | undefined => versionOf('nats-server', /v(\d\S+)/);

/** A subject has no room for the sign with which the keys begin. */
const subjectOf = (key: Uint8Array): string => Buffer.from(key).toString('latin1').replace('~', '_');

export async function startNats(directory: string, members: number): Promise<BenchTarget> {
  const addresses = (await freePorts(2 * members)).map((port) => `127.0.0.1:${port}`);
  const routes = addresses.splice(members);
  const children = addresses.map((listen, i) => {
    const name = `nats${i + 1}`;
    const file = join(directory, `${name}.conf`);
    const config = {
      server_name: name,
      listen,
      jetstream: { store_dir: join(directory, name), sync_interval: 'always' },
      cluster: { name: BUCKET, listen: routes[i], routes: routes.map((route) => `nats://${route}`) },
    };
    writeFileSync(file, JSON.stringify(config, undefined, 2));
    return new BenchChild(name, 'nats-server', ['--config', file], { ipc: false });
  });
  let connection: NatsConnection | undefined;
  const close = async (): Promise<void> => {
    await connection?.close();
    await stopAll(children);
  };
  try {
    const leader = await waitFor('a bucket of NATS', READY_LIMIT_MS, async () => {
      connection ??= await connect({ servers: addresses });
      const { streamInfo } = await (await new Kvm(connection).create(BUCKET, { replicas: members })).status();
      return addresses[children.findIndex(({ name }) => name === streamInfo.cluster?.leader)];
    });
    await connection?.close();
    connection = await connect({ servers: leader });
    const bucket = await new Kvm(connection).open(BUCKET, { allow_direct: true });
    return {
      name: 'nats',
      put: async (key, value) => {
        await bucket.put(subjectOf(key), value);
      },
      get: async (key) => (await bucket.get(subjectOf(key)))?.value,
      scan: () => Promise.reject(new Error('NATS keeps no order of keys')),
      close,
    };
  } catch (error) {
    await close();
    throw error;
  }
}
