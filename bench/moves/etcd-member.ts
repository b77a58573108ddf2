/** Adds a fourth member to a loaded etcd under the same load of puts, and removes it again. */
import { BenchChild, freePorts, waitFor } from '../child-process.ts';
import { QUOTA_BYTES } from '../etcd/etcd-cluster.ts';
import { scratchDirectory } from '../scratch.ts';
import type { Window } from '../table/steady-load.ts';
import type { Opened } from '../table/stored.ts';
import type { Target } from '../target.ts';
import { LIMIT_MS, steadyPuts } from './replace-store.ts';

const NAME = 'joining';
const CALL_MS = 1_000;

interface Member {
  readonly ID: string;
  readonly name?: string;
  readonly peerURLs: readonly string[];
}

async function post<Reply>(address: string | undefined, path: string, body: object, limitMs: number): Promise<Reply> {
  const request = { method: 'POST', body: JSON.stringify(body), signal: AbortSignal.timeout(limitMs) };
  const response = await fetch(`http://${address}/v3/${path}`, request);
  if (!response.ok) {
    throw new Error(await response.text());
  }
  return (await response.json()) as Reply;
}

export async function addEtcdMember(etcd: Opened<Target>, dir: string): Promise<Window> {
  using scratch = scratchDirectory(dir);
  const [client, peer] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`);
  // etcd refuses a change of its members until they have been connected for some seconds.
  const change = <Reply>(verb: string, body: object): Promise<Reply> =>
    waitFor('a change of members', 60_000, () =>
      post<Reply>(etcd.target.address, `cluster/member/${verb}`, body, 60_000),
    );
  const { member, members } = await change<{ member: Member; members: Member[] }>('add', {
    peerURLs: [`http://${peer}`],
  });
  const flags = {
    name: NAME,
    'data-dir': scratch.path,
    'listen-client-urls': `http://${client}`,
    'advertise-client-urls': `http://${client}`,
    'listen-peer-urls': `http://${peer}`,
    'initial-advertise-peer-urls': `http://${peer}`,
    'initial-cluster': members.map(({ name = NAME, peerURLs }) => `${name}=${peerURLs[0]}`).join(),
    'initial-cluster-state': 'existing',
    'quota-backend-bytes': QUOTA_BYTES,
    'log-level': 'error',
  };
  await etcd.recache();
  await using load = steadyPuts(etcd.target, etcd.data);
  const args = Object.entries(flags).map(([flag, value]) => `--${flag}=${value}`);
  const child = new BenchChild(NAME, 'etcd', args, { ipc: false });
  try {
    const read = (): Promise<unknown> => post(client, 'kv/range', { key: 'AA==' }, CALL_MS);
    const window = await load.during(() =>
      waitFor('a linearizable read', LIMIT_MS, async () => child.isOver || read()),
    );
    if (child.isOver) {
      throw new Error(`the new member has ended: ${child.output}`);
    }
    return window;
  } finally {
    await child.stop();
    await change('remove', { ID: member.ID });
  }
}
