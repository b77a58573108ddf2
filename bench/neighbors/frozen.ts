/** Freezes one process of a user while it holds a store's memory, and measures the calls of another process of that user. */
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { KIB, MIB } from '../../src/base/units.ts';
import { createCertificate } from '../../src/cli/cert/directory.ts';
import { filesOf } from '../../src/cli/cert/files.ts';
import { connect } from '../../src/client/real.ts';
import type { QuietResult } from '../../test/support/neighbors/quiet.ts';
import { type BraidCluster, startBraid } from '../braid-cluster.ts';
import { nextMessage, startClient } from './messages.ts';

const KEYS = { small: 'small', large: 'large', written: 'written', lock: 'lock' };
const PUT_BYTES: number = 7 * MIB;
/** The store gets this long to take the requests of the other process. */
const SETTLE_MS = 1_000;

export interface FrozenCase {
  readonly title: string;
  /** A contender for the lock also sends the gets. */
  readonly work: 'puts' | 'gets' | 'lock';
  /** The SDK clients of the frozen process. Each sends one put, or 2,000 gets of 64 KiB. */
  readonly clients: number;
}

export interface FrozenTask extends FrozenCase {
  readonly options: { readonly pd: string; readonly tls: ReturnType<typeof filesOf> | undefined };
  readonly keys: Readonly<Record<'small' | 'written' | 'lock', string>>;
  readonly putBytes: number;
}

export const FROZEN_CASES: readonly FrozenCase[] = [
  { title: 'frozen in 6 puts', work: 'puts', clients: 6 },
  { title: 'frozen in 12 puts', work: 'puts', clients: 12 },
  { title: 'frozen in 2,000 gets', work: 'gets', clients: 1 },
  { title: 'frozen in 8,000 gets', work: 'gets', clients: 4 },
  { title: 'frozen lock contender', work: 'lock', clients: 1 },
];

/** Starts one store, and returns the options with which both processes connect. */
export async function startSharedStore(
  directory: string,
  hasTls: boolean,
  storeSettings: readonly string[],
): Promise<BraidCluster & Pick<FrozenTask, 'options'>> {
  const certs = join(directory, 'certs');
  const issue = (name: string, role: 'admin' | 'write'): ReturnType<typeof filesOf> => {
    const hosts = role === 'admin' ? ['127.0.0.1'] : [];
    createCertificate(certs, { name, role, hosts }, { validMs: 86_400_000, replaces: false });
    return filesOf(certs, name);
  };
  const [server, user] = hasTls ? [issue('server', 'admin'), issue('shop', 'write')] : [];
  const cluster = await startBraid({ directory, stores: 1, replicas: 1, storeSettings, tls: server });
  return { ...cluster, options: { pd: cluster.pd, tls: user } };
}

/** The calls have the default deadline. The failures include those of the frozen process after it has been continued. */
export async function runBesideFrozen(
  options: FrozenTask['options'],
  frozenCase: FrozenCase,
  durationMs: number,
): Promise<QuietResult> {
  await using db = await connect(options);
  const large = Buffer.alloc(PUT_BYTES);
  await Promise.all([db.put(KEYS.small, Buffer.alloc(64 * KIB)), db.put(KEYS.large, large)]);
  const lock = await db.lock(KEYS.lock, { ttlMs: 60_000 });
  const task: FrozenTask = { ...frozenCase, options, keys: KEYS, putBytes: PUT_BYTES };
  const frozen = startClient('frozen', JSON.stringify(task));
  using _ = { [Symbol.dispose]: () => void frozen.process.kill('SIGKILL') };
  await nextMessage(frozen);
  await sleep(SETTLE_MS);
  await nextMessage(frozen, 'start');
  await sleep(SETTLE_MS);

  const latenciesMs: number[] = [];
  const failures: string[] = [];
  const time = async (call: () => Promise<unknown>): Promise<void> => {
    const startMs = performance.now();
    await call().catch((error: unknown) => failures.push(String(error)));
    latenciesMs.push(performance.now() - startMs);
  };
  await time(() => lock.release());
  for (const endMs = performance.now() + durationMs; performance.now() < endMs;) {
    await time(() => db.get(KEYS.small));
    await time(() => db.get(KEYS.large));
    await time(() => db.put(KEYS.large, large));
  }
  frozen.process.kill('SIGCONT');
  const ownFailures = new Set((await nextMessage(frozen)) as string[]);
  failures.push(...[...ownFailures].map((failure) => `after the freeze: ${failure}`));
  return { latenciesMs: latenciesMs.sort((a, b) => a - b), failures };
}
