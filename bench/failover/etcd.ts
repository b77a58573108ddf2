/** Three members of etcd with default settings. Its client calls only a member that has no fault, which is the best case for etcd. */
import { connect, createServer, type Server } from 'node:net';
import { join } from 'node:path';
import { Service } from '../../jepsen-lite/cluster/service.ts';
import { listen, LOOPBACK, reservePorts } from '../../jepsen-lite/network/ports.ts';
import { Proxies } from '../../jepsen-lite/network/proxies.ts';
import { utf8 } from '../../src/base/bytes.ts';
import { TIMEOUT_MS_DEFAULT } from '../../src/client/core/defaults.ts';
import { waitFor } from '../child-process.ts';
import { etcdStatus, EtcdTarget } from '../etcd/etcd-target.ts';
import type { System } from './system.ts';

const NAMES = ['etcd-1', 'etcd-2', 'etcd-3'];
const RECOVERY_MS_MAX = 120_000;
const KEYS = 100;

class EtcdMember extends Service {
  readonly endpoint: string;
  /** In hexadecimal, as in the header `X-Server-From`. */
  id = '';
  args: readonly string[] = [];
  readonly #directory: string;

  constructor(name: string, port: number, directory: string, fail: (error: unknown) => void) {
    super(name, fail);
    this.endpoint = `${LOOPBACK}:${port}`;
    this.#directory = join(directory, name);
  }

  override start(): Promise<void> {
    const url = `http://${this.endpoint}`;
    const own = ['--name', this.name, '--data-dir', this.#directory, '--logger', 'zap', '--log-level', 'error'];
    this.launch({
      command: ['etcd', ...own, '--listen-client-urls', url, '--advertise-client-urls', url, ...this.args],
      logFile: `${this.#directory}.log`,
    });
    return Promise.resolve();
  }
}

/** All members dial the same address of a peer, so a connection is sent through the proxy of the member that its first request names. */
const peerRouter = (network: Proxies, members: readonly EtcdMember[], address: string): Server =>
  createServer({ noDelay: true }, (caller) => {
    caller.on('error', () => caller.destroy());
    caller.once('data', (first) => {
      const id = /^X-Server-From: (\w+)/im.exec(first.toString('latin1'))?.[1];
      const from = members.find((member) => member.id === id)?.name ?? '';
      const port = Number((network.detoursOf(from)[address] ?? address).split(':')[1]);
      const callee = connect({ host: LOOPBACK, port, noDelay: true }).on('error', () => caller.destroy());
      caller.on('close', () => callee.destroy());
      callee.write(first);
      caller.pipe(callee).pipe(caller);
    });
  });

function withDeadline(call: Promise<unknown>): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(new Error('deadline exceeded')), TIMEOUT_MS_DEFAULT);
    void call.then(resolve, reject).finally(() => clearTimeout(timer));
  });
}

export async function startEtcdSystem(directory: string, fail: (error: unknown) => void): Promise<System> {
  const network = await Proxies.open(NAMES, true);
  const ports = await reservePorts(NAMES.length);
  const members = NAMES.map((name, i) => new EtcdMember(name, ports[i] as number, directory, fail));
  const routers = NAMES.map((name) => peerRouter(network, members, network.addressOf(name)));
  const urls = (await Promise.all(routers.map((router) => listen(router)))).map((port) => `http://${LOOPBACK}:${port}`);
  members.forEach((member, i) => {
    member.args = [
      ...['--listen-peer-urls', `http://${network.addressOf(member.name)}`],
      ...['--initial-advertise-peer-urls', urls[i] as string],
      ...['--initial-cluster', NAMES.map((name, n) => `${name}=${urls[n]}`).join()],
    ];
  });
  const leader = (): Promise<EtcdMember> =>
    waitFor('a leader of etcd', RECOVERY_MS_MAX, async () => {
      const statuses = await Promise.all(members.map(({ endpoint }) => etcdStatus(endpoint)));
      statuses.forEach(({ memberId }, i) => ((members[i] as EtcdMember).id = memberId.toString(16)));
      return members.find(({ id }) => statuses.every(({ leaderId }) => leaderId.toString(16) === id));
    });
  // The first start reveals the ids, and the second one opens connections that the routers can tell apart.
  await Promise.all(members.map((member) => member.start()));
  await leader();
  await Promise.all(members.map((member) => member.kill().then(() => member.start())));

  const targets: EtcdTarget[] = [];
  const keyOf = (n: number): Uint8Array => utf8(`c/${n % KEYS}`);
  return {
    network,
    all: members,
    calls: {
      put: (n) => withDeadline((targets.at(-1) as EtcdTarget).put(keyOf(n), utf8(String(n)))),
      get: (n) => withDeadline((targets.at(-1) as EtcdTarget).get(keyOf(n))),
    },
    async nextVictim() {
      const victim = await leader();
      targets.push(new EtcdTarget((members.find((member) => member !== victim) as EtcdMember).endpoint, 1));
      return victim;
    },
    async close() {
      routers.forEach((router) => router.close());
      await Promise.all(members.map((member) => member.kill()));
      await Promise.all(targets.map((target) => target.close()));
    },
  };
}
