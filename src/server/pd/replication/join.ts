/**
 * Decides whether a member with an empty directory founds a cluster or joins one. If several members start together with the same
 * list, the first one founds the cluster. It does so only if a majority of the list reports belonging to no cluster, so that a
 * founder that lost its data cannot found a second cluster next to the remaining members.
 */
import { AppError } from '../../../base/app-error.ts';
import { PdClient } from '../../../client/core/pd-client.ts';
import { type Clock, sleep } from '../../../env/clock.ts';
import type { Logger } from '../../../env/log.ts';
import type { Net } from '../../../env/net.ts';
import type { Rng } from '../../../env/rng.ts';
import { FEATURE_LEVEL } from '../../../meta/feature-level.ts';
import type { GroupIdent } from '../../../pd/replication/group-record.ts';
import type { Member } from '../../../pd/replication/membership.ts';
import type { RefusalCode } from '../../../pd/schedule/verdict.ts';
import { groupMethods } from '../../../rpc/services/group.ts';
import { pdMethods } from '../../../rpc/services/pd.ts';
import { callOnce } from '../call-once.ts';
import type { NamedAddress } from '../config.ts';

export interface JoinEnv {
  readonly net: Net;
  readonly clock: Clock;
  readonly rng: Rng;
  readonly log: Logger;
}

/** The member was not admitted, or no other member could be reached. */
export class JoinError extends AppError {
  constructor(code: string, message: string, hint: string, cause?: unknown) {
    super(code, message, { hint, cause });
  }
}

/** The timeout of one probe of another member, and the pause before all members are probed again. */
const PROBE_TIMEOUT_MS = 3_000;
const PROBE_PAUSE_MS = 250;
/** The only temporary refusal: members join one at a time. */
const MEMBERSHIP_CHANGING: RefusalCode = 'MembershipChanging';

export type Placing = { readonly type: 'found' } | { readonly type: 'join'; readonly endpoints: readonly string[] };

/**
 * Decides whether the first of the initial members, whose directory is empty, founds a cluster or joins one.
 * @throws JoinError when too few of the others answer in time
 */
export async function chooseFounding(
  env: JoinEnv,
  others: readonly NamedAddress[],
  timeoutMs: number,
): Promise<Placing> {
  const deadlineMs = env.clock.monoMs() + timeoutMs;
  const needed = Math.floor((others.length + 1) / 2);
  for (;;) {
    const answers = await Promise.all(others.map((other) => clusterOf(env, other.address)));
    const endpoints = others.filter((_, i) => (answers[i] ?? 0n) > 0n).map(({ address }) => address);
    if (endpoints.length > 0) {
      return { type: 'join', endpoints };
    }
    if (answers.filter((answer) => answer === 0n).length >= needed) {
      return { type: 'found' };
    }
    if (env.clock.monoMs() + PROBE_PAUSE_MS >= deadlineMs) {
      const silent = others
        .filter((_, i) => answers[i] === undefined)
        .map(({ name, address }) => `${name} at ${address}`);
      throw new JoinError(
        'MembersSilent',
        `creating a cluster requires a majority of its members; unreachable: ${silent.join(', ')}`,
        'start the other members of --initial-cluster as well',
      );
    }
    await sleep(env.clock, PROBE_PAUSE_MS, 'pd-founding');
  }
}

/** Returns the cluster id of the member at `address`: 0 if it has no cluster, undefined if it is unreachable. */
async function clusterOf(env: JoinEnv, address: string): Promise<bigint | undefined> {
  try {
    const reply = await callOnce(env.net, address, pdMethods.getMembers, { header: undefined }, PROBE_TIMEOUT_MS);
    return BigInt(reply.header?.clusterId ?? 0);
  } catch {
    return undefined;
  }
}

/** Asks the leader, found through `endpoints`, to admit this member. @throws JoinError */
export async function askToJoin(
  env: JoinEnv,
  options: { readonly endpoints: readonly string[]; readonly self: NamedAddress; readonly timeoutMs: number },
): Promise<GroupIdent> {
  const { endpoints, self, timeoutMs } = options;
  const deadlineMs = env.clock.monoMs() + timeoutMs;
  using client = new PdClient({ env, endpoints, name: 'braid-pd' });
  try {
    for (;;) {
      const leftMs = Math.max(1, deadlineMs - env.clock.monoMs());
      const { refusal, memberId, clusterId } = await client.call(
        groupMethods.join,
        { ...self, featureLevel: FEATURE_LEVEL },
        { timeoutMs: leftMs },
      );
      if (refusal === undefined) {
        return { memberId, name: self.name, clusterId: BigInt(clusterId) };
      }
      const { code, message, hint } = refusal;
      if (code !== MEMBERSHIP_CHANGING || env.clock.monoMs() + PROBE_PAUSE_MS >= deadlineMs) {
        throw new JoinError(code, message, hint);
      }
      await sleep(env.clock, PROBE_PAUSE_MS, 'pd-join');
    }
  } catch (cause) {
    if (cause instanceof JoinError || !(cause instanceof AppError)) {
      throw cause;
    }
    throw new JoinError(
      'JoinFailed',
      `cannot join a cluster through ${endpoints.join(', ')}: ${cause.message}`,
      'check that the members in --join or --initial-cluster are running and have a leader',
      cause,
    );
  }
}

/** Tells the leader this member's new name or address. @throws AppError */
export async function announceMember(
  env: JoinEnv,
  options: {
    readonly endpoints: readonly string[];
    readonly clusterId: bigint;
    readonly self: Member;
    readonly timeoutMs: number;
  },
): Promise<void> {
  const { endpoints, clusterId, self, timeoutMs } = options;
  using client = new PdClient({ env, endpoints, name: 'braid-pd' });
  await client.call(
    groupMethods.updateMember,
    { clusterId: String(clusterId), memberId: self.id, name: self.name, address: self.address },
    { timeoutMs },
  );
}
