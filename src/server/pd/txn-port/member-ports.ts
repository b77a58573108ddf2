/**
 * The transaction ports of the other PD members. They are not part of the replicated membership, so a member asks the others,
 * and only while clients use its own transaction port.
 */
import type { Clock } from '../../../env/clock.ts';
import type { Net } from '../../../env/net.ts';
import type { Member } from '../../../pd/replication/membership.ts';
import { unaryCall } from '../../../rpc/call.ts';
import { groupMethods } from '../../../rpc/services/group.ts';

/** Clients wait one second for the list of members. A later answer serves their next request. */
const WAIT_MS = 500;
/** A new connection with TLS and the call take four round trips. */
const ASK_TIMEOUT_MS = 3_000;
const FRESH_MS = 2_000;

interface Known {
  /** Empty if the member has no transaction port, or has never answered. */
  address: string;
  askedMs: number;
  /** `waited` resolves with the answer, or after {@link WAIT_MS}. */
  asking: { readonly answered: Promise<void>; readonly waited: Promise<void> } | undefined;
}

export class MemberPorts {
  readonly #env: { readonly net: Net; readonly clock: Clock };
  readonly #known = new Map<number, Known>();

  constructor(env: { readonly net: Net; readonly clock: Clock }) {
    this.#env = env;
  }

  /** Returns the member's transaction address, or an empty string. A member that is down keeps its last known address. */
  async addressOf(member: Member, clusterId: bigint, isLeader: boolean): Promise<string> {
    const known = this.#known.get(member.id) ?? { address: '', askedMs: -Infinity, asking: undefined };
    this.#known.set(member.id, known);
    if (known.address === '' || this.#env.clock.monoMs() - known.askedMs >= FRESH_MS) {
      if (known.asking === undefined) {
        const { clock } = this.#env;
        const answered = this.#ask(member, clusterId, known);
        const waited = new Promise<void>((resolve) => {
          const timer = clock.setTimer(WAIT_MS, resolve, 'pd-member-port');
          void answered.finally(() => {
            known.asking = undefined;
            clock.clearTimer(timer);
            resolve();
          });
        });
        known.asking = { answered, waited };
      }
      // A list without the leader is of no use, however soon it arrives.
      await (isLeader && known.address === '' ? known.asking.answered : known.asking.waited);
    }
    return known.address;
  }

  async #ask(member: Member, clusterId: bigint, known: Known): Promise<void> {
    const channel = this.#env.net.dial(member.address);
    // An older member does not know the call, and has no such port.
    const reply = await unaryCall(channel, groupMethods.getTxnPort, {}, { timeoutMs: ASK_TIMEOUT_MS }).catch(
      () => undefined,
    );
    channel.close();
    known.askedMs = this.#env.clock.monoMs();
    if (reply?.memberId === member.id && reply.clusterId === String(clusterId)) {
      known.address = reply.address;
    }
  }
}
