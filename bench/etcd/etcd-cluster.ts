/** Members of etcd on loopback with their own data directories, started and stopped by the benchmark. */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { BenchChild, freePorts, stopAll, versionOf, waitFor } from '../child-process.ts';
import { etcdStatus } from './etcd-target.ts';
import { type Certificate, schemeOf } from './grpc-session.ts';

/** A member reads all of its keys before it serves. */
const READY_LIMIT_MS = 300_000;
/** Enough for every run; etcd refuses writes beyond its quota of 2 GiB otherwise. */
export const QUOTA_BYTES: number = 8 * 1024 ** 3;

export interface EtcdCluster {
  readonly version: string;
  readonly leaderEndpoint: string;
  stop(): Promise<void>;
}

/** The version of the etcd on the PATH; undefined when there is none. */
export const findEtcd = (): string | undefined => versionOf('etcd', /etcd Version: (\S+)/);

/** etcd stores the addresses of its members, so a directory that is used again needs the same ports. */
async function portsOf(directory: string, count: number): Promise<number[]> {
  const file = join(directory, 'ports.json');
  if (!existsSync(file)) {
    mkdirSync(directory, { recursive: true });
    writeFileSync(file, JSON.stringify(await freePorts(count)));
  }
  return JSON.parse(readFileSync(file, 'utf8')) as number[];
}

const tlsFlags = ({ ca, cert, key }: Certificate): string[] =>
  ['--', '--peer-'].flatMap((side) => [
    `${side}trusted-ca-file=${ca}`,
    `${side}cert-file=${cert}`,
    `${side}key-file=${key}`,
    `${side}client-cert-auth`,
  ]);

export async function startEtcd(directory: string, count: number = 3, tls?: Certificate): Promise<EtcdCluster> {
  const ports = await portsOf(directory, count * 2);
  const members = Array.from({ length: count }, (_, i) => ({
    name: `etcd${i + 1}`,
    client: `127.0.0.1:${ports[i * 2]}`,
    peer: `${schemeOf(tls)}://127.0.0.1:${ports[i * 2 + 1]}`,
  }));
  const initial = members.map((member) => `${member.name}=${member.peer}`).join(',');
  const children = members.map(
    (member) =>
      new BenchChild(
        member.name,
        'etcd',
        [
          ...['--name', member.name],
          ...['--data-dir', join(directory, member.name)],
          ...['--listen-client-urls', `${schemeOf(tls)}://${member.client}`],
          ...['--advertise-client-urls', `${schemeOf(tls)}://${member.client}`],
          ...['--listen-peer-urls', member.peer],
          ...['--initial-advertise-peer-urls', member.peer],
          ...['--initial-cluster', initial],
          ...['--initial-cluster-token', `bench-${ports.join('-')}`],
          ...['--quota-backend-bytes', String(QUOTA_BYTES)],
          ...(tls === undefined ? [] : tlsFlags(tls)),
          ...['--logger', 'zap', '--log-level', 'error'],
        ],
        { ipc: false },
      ),
  );
  const stop = (): Promise<void> => stopAll(children);
  try {
    const { version, leaderEndpoint } = await waitFor('a leader of etcd', READY_LIMIT_MS, async () => {
      const dead = children.find((child) => child.isOver);
      if (dead !== undefined) {
        throw new Error(`${dead.name} has ended: ${dead.output}`);
      }
      const found = await Promise.all(
        members.map(async (member) => ({ member, status: await etcdStatus(member.client, tls) })),
      );
      const leader = found.find(({ status }) => status.leaderId !== 0n && status.leaderId === status.memberId);
      return leader === undefined
        ? undefined
        : { version: leader.status.version, leaderEndpoint: leader.member.client };
    });
    return { version, leaderEndpoint, stop };
  } catch (error) {
    await stop();
    throw error;
  }
}
