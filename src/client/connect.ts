/** Opens a connection on a given Env, so that the simulator runs the SDK as it is. */
import { withinTime } from '../env/time-limit.ts';
import { withCaller } from './core/caller-stack.ts';
import { ClientCore } from './core/client-core.ts';
import { FIND_LEADER } from './kv/find-leader.ts';
import { regionAtStores } from './kv/find-region.ts';
import { type Braid, rootView } from './kv/kv.ts';
import { type ConnectOptions, resolveOptions } from './core/options.ts';
import type { ClientEnv } from './core/store-conn.ts';

/** @throws UnavailableError with every endpoint tried, ClusterMismatchError, UnsupportedError, InvalidArgumentError */
export async function connectWith(env: ClientEnv, options: ConnectOptions): Promise<Braid> {
  return openData(await connectCore(env, options));
}

/** Returns the data interface of a connection. */
export async function openData(core: ClientCore): Promise<Braid> {
  if (!core.options.lazy) {
    // The first call would need the stores anyway, and a nearest read must find them even if PD is unreachable by then.
    // A slow answer is not an error, and arrives in the background.
    const { clock } = core.env;
    const leftMs = Math.max(0, core.createdMs + core.options.connectTimeoutMs - clock.monoMs());
    await withinTime(clock, leftMs, [], () => core.router.locator.loadStores()).catch(() => undefined);
  }
  return rootView(core);
}

/** The connection without the data interface, for `admin.ts`. */
export async function connectCore(env: ClientEnv, options: ConnectOptions): Promise<ClientCore> {
  const resolved = resolveOptions(options);
  const core = new ClientCore(env, resolved, FIND_LEADER, regionAtStores);
  if (!resolved.lazy) {
    try {
      await core.request('connect', () => core.pd.connect(resolved.connectTimeoutMs, resolved.failFast));
    } catch (error) {
      core.destroy();
      throw withCaller(error);
    }
  }
  if (env.backgroundClock !== undefined) {
    core.pd.followMembers(env.backgroundClock);
  }
  return core;
}
