/** The traffic between PD members: an outgoing link to each other member, and the handlers for their incoming calls. */
import type { Clock } from '../../../env/clock.ts';
import type { Logger } from '../../../env/log.ts';
import { type Net, RpcError, RpcStatus } from '../../../env/net.ts';
import type { Rng } from '../../../env/rng.ts';
import { describeMember } from '../../../pd/replication/errors.ts';
import type { GroupTransport, PdGroup } from '../../../pd/replication/group-loop.ts';
import { type Member, type Membership, wasRemoved } from '../../../pd/replication/membership.ts';
import type { Message } from '../../../raft/types.ts';
import { type ServiceBuilder, toRpcError } from '../../../rpc/service-builder.ts';
import { groupMethods } from '../../../rpc/services/group.ts';
import { ACK_EVERY_FRAMES } from '../../transport/ack-watch.ts';
import { checkMember, type GroupIdentity, groupMetadata, refuseRemoved } from './group-identity.ts';
import { GroupLink } from './group-link.ts';
import { sendSnapshotFrame, SnapshotAssembler } from './snapshot-pieces.ts';

export interface GroupTransportOptions {
  readonly env: { readonly net: Net; readonly clock: Clock; readonly rng: Rng; readonly log: Logger };
  readonly identity: () => GroupIdentity;
  /** Returns alternative addresses for a member that is unreachable at its own. */
  readonly elsewhere: (to: Member) => readonly string[];
  readonly stalledSeconds: () => number;
  readonly onUnreachable: (id: number) => void;
  readonly onRemoved: () => void;
}

export class RpcGroupTransport implements GroupTransport {
  readonly #options: GroupTransportOptions;
  readonly #links = new Map<number, GroupLink>();
  readonly #dirty = new Set<GroupLink>();
  /** The members that have introduced themselves with an address other than the one in the membership. */
  readonly #moved = new Map<number, { readonly from: string; readonly to: string }>();
  #isClosed = false;

  constructor(options: GroupTransportOptions) {
    this.#options = options;
  }

  /** Records the current address of a member that has proved its identity. The membership is updated once there is a leader. */
  introduced({ id, address }: Member): void {
    const known = this.#options.identity().membership.members.find((member) => member.id === id)?.address;
    if (known === undefined || known === address) {
      this.#moved.delete(id);
    } else {
      this.#moved.set(id, { from: known, to: address });
    }
  }

  /** Returns the member with its latest known address. */
  located(member: Member): Member {
    const moved = this.#moved.get(member.id);
    return moved?.from === member.address ? { ...member, address: moved.to } : member;
  }

  send(recipient: Member, message: Message): void {
    if (this.#isClosed) {
      return;
    }
    const to = this.located(recipient);
    let link = this.#links.get(to.id);
    if (link !== undefined && link.home !== to.address && link.address !== to.address) {
      link.close();
      this.#dirty.delete(link);
      link = undefined;
    }
    if (link === undefined) {
      link = new GroupLink({ ...this.#options, elsewhere: () => this.#options.elsewhere(to), to });
      this.#links.set(to.id, link);
    }
    link.send(message);
    this.#dirty.add(link);
  }

  flush(): void {
    for (const link of this.#dirty) {
      link.flush();
    }
    this.#dirty.clear();
    const { membership } = this.#options.identity();
    if (this.#links.size > membership.members.length) {
      this.#closeRemoved(membership);
    }
  }

  #closeRemoved(membership: Membership): void {
    for (const [id, link] of this.#links) {
      if (wasRemoved(membership, id)) {
        link.close();
        this.#links.delete(id);
      }
    }
  }

  sendSnapshot(recipient: Member, message: Message, done: (ok: boolean) => void): void {
    const { env, identity } = this.#options;
    const located = this.located(recipient);
    const to = { ...located, address: this.#links.get(located.id)?.address ?? located.address };
    const channel = env.net.dial(to.address);
    const frame = { messages: [message], sender: undefined };
    sendSnapshotFrame(channel, frame, groupMetadata(identity(), to), env.clock).then(
      () => {
        channel.close();
        done(true);
      },
      (cause: unknown) => {
        channel.close();
        env.log.warn(
          { to: describeMember(to), reason: cause instanceof Error ? cause.message : String(cause) },
          'the snapshot could not be sent to another PD member',
        );
        done(false);
      },
    );
  }

  close(): void {
    this.#isClosed = true;
    for (const link of this.#links.values()) {
      link.close();
    }
  }
}

/** Adds the handlers for calls from other members. @param options.group returns undefined until this member is in a Raft group */
export function addGroupTraffic(
  builder: ServiceBuilder,
  options: {
    readonly identity: () => GroupIdentity;
    readonly group: () => PdGroup | undefined;
    /** Called when another member has sent its identity and address. */
    readonly onIntroduced: (from: Member) => void;
  },
): void {
  const { identity } = options;
  const group = (): PdGroup => {
    const running = options.group();
    if (running === undefined) {
      throw new RpcError(RpcStatus.UNAVAILABLE, 'this member is starting');
    }
    return running;
  };
  const take = (from: Member, messages: readonly Message[]): void => {
    refuseRemoved(identity().membership, from);
    for (const message of messages) {
      if (message.from !== from.id) {
        throw new RpcError(RpcStatus.INVALID_ARGUMENT, `member ${from.id} sent a message from member ${message.from}`);
      }
      group().receive(message, from);
    }
  };
  builder.stream(groupMethods.raft, (stream, call) => {
    const orCancel = (step: () => void): void => {
      try {
        step();
      } catch (cause) {
        const error = toRpcError(cause);
        stream.cancel(error.status, error.message);
      }
    };
    orCancel(() => {
      group();
      const from = checkMember(call, identity());
      options.onIntroduced(from);
      let frames = 0;
      stream.send({});
      stream.onMessage = ({ messages, sender }) =>
        orCancel(() => {
          take(from, messages);
          group().heard(from.id, sender);
          if (++frames % ACK_EVERY_FRAMES === 0) {
            stream.send({});
          }
        });
    });
    stream.onHalfClose = () => stream.end();
  });
  const assembler = new SnapshotAssembler();
  builder.unary(groupMethods.installSnapshotPiece, (piece, call) => {
    group();
    const from = checkMember(call, identity());
    take(from, assembler.add(from.id, piece)?.messages ?? []);
    return {};
  });
  builder.unary(groupMethods.installSnapshot, ({ messages }, call) => {
    group();
    take(checkMember(call, identity()), messages);
    return {};
  });
}
