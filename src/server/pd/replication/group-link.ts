/**
 * The stream to one other PD member. It sends each round's messages as one frame, and reconnects with exponential backoff. Messages
 * may be dropped at any time; Raft retransmits what it needs.
 */
import { exponentialMs } from '../../../base/backoff.ts';
import type { Clock, TimerId } from '../../../env/clock.ts';
import type { Logger } from '../../../env/log.ts';
import { type Channel, type Net, RpcStatus } from '../../../env/net.ts';
import type { Rng } from '../../../env/rng.ts';
import type { GroupAck } from '../../../gen/braid/pd/v1/pd.ts';
import type { GroupFrame } from '../../../codec/peer-wire.ts';
import { ownReport } from '../../../pd/replication/group-loop.ts';
import { describeMember } from '../../../pd/replication/errors.ts';
import { type Member, wasRemoved } from '../../../pd/replication/membership.ts';
import type { Message } from '../../../raft/types.ts';
import { openStream, type TypedStream } from '../../../rpc/call.ts';
import { groupMethods } from '../../../rpc/services/group.ts';
import { AckWatch } from '../../transport/ack-watch.ts';
import { type GroupIdentity, REMOVED_WORDS, groupMetadata } from './group-identity.ts';

/** The number of unsent bytes above which messages are dropped, because the other member is not reading them. */
const BUFFERED_BYTES_MAX: number = 16 * 1024 * 1024;
/** The bounds of the backoff after a broken connection. */
const PAUSE_MIN_MS = 50;
const PAUSE_MAX_MS = 1_000;
/** A connection that lasted this long counts as healthy and resets the backoff. */
const GOOD_CONNECTION_MS = 3_000;
/** The number of failures at a member's address after which every second attempt tries an alternative address. */
const PATIENCE = 3;

export interface GroupLinkOptions {
  readonly env: { readonly net: Net; readonly clock: Clock; readonly rng: Rng; readonly log: Logger };
  readonly to: Member;
  /** Returns alternative addresses to try if the member is unreachable at its own. The member is recognized by its id. */
  readonly elsewhere: () => readonly string[];
  readonly identity: () => GroupIdentity;
  readonly stalledSeconds?: (() => number) | undefined;
  readonly onUnreachable: (id: number) => void;
  /** Called when the other member reports that this one was removed. */
  readonly onRemoved: () => void;
}

type LinkState =
  | { readonly type: 'idle' }
  | {
      readonly type: 'open';
      readonly channel: Channel;
      readonly stream: TypedStream<GroupFrame, GroupAck>;
      readonly sinceMs: number;
    }
  /** Messages are dropped until the pause is over. */
  | { readonly type: 'pausing'; readonly timer: TimerId }
  | { readonly type: 'closed' };

export class GroupLink {
  readonly #options: GroupLinkOptions;
  readonly #acks: AckWatch;
  /** The number of frames since the last acknowledgement; undefined until the other member has greeted. */
  #framesUnacked: number | undefined;
  #state: LinkState = { type: 'idle' };
  #queue: Message[] = [];
  #failures = 0;
  /** The address at which the member was found, or that is being tried now. */
  #address: string;

  constructor(options: GroupLinkOptions) {
    this.#options = options;
    this.#acks = new AckWatch(options.env.clock);
    this.#address = options.to.address;
  }

  /** The member's expected address. */
  get home(): string {
    return this.#options.to.address;
  }

  /** The address to which messages are currently sent. */
  get address(): string {
    return this.#address;
  }

  send(message: Message): void {
    if (this.#state.type === 'idle' || this.#state.type === 'open') {
      this.#queue.push(message);
    }
  }

  /** Sends all messages queued since the last call. */
  flush(): void {
    if (this.#queue.length === 0) {
      return;
    }
    if (this.#state.type === 'idle') {
      this.#open();
    }
    const messages = this.#queue;
    this.#queue = [];
    if (this.#state.type === 'open' && this.#acks.givesUp(this.#framesUnacked ?? 0)) {
      this.#state.stream.cancel(RpcStatus.UNAVAILABLE, 'frames are not acknowledged');
    } else if (this.#state.type === 'open' && this.#state.stream.bufferedBytes <= BUFFERED_BYTES_MAX) {
      this.#state.stream.send({
        messages,
        sender: ownReport(this.#options.env.clock, this.#options.stalledSeconds?.()),
      });
      if (this.#framesUnacked !== undefined) {
        this.#framesUnacked++;
      }
    }
  }

  close(): void {
    const state = this.#state;
    this.#state = { type: 'closed' };
    this.#queue = [];
    if (state.type === 'open') {
      state.channel.close();
    } else if (state.type === 'pausing') {
      this.#options.env.clock.clearTimer(state.timer);
    }
  }

  #open(): void {
    const { env, to, identity, onRemoved } = this.#options;
    if (this.#failures > 0) {
      this.#address = this.#nextAddress();
    }
    const channel = env.net.dial(this.#address);
    const stream = openStream(channel, groupMethods.raft, { metadata: groupMetadata(identity(), to) });
    const sinceMs = env.clock.monoMs();
    this.#state = { type: 'open', channel, stream, sinceMs };
    this.#framesUnacked = undefined;
    stream.onMessage = () => {
      // The first message is only a greeting, not an acknowledgement.
      if (this.#framesUnacked !== undefined) {
        this.#acks.acknowledged();
      }
      this.#framesUnacked = 0;
    };
    stream.onHalfClose = () => stream.cancel(RpcStatus.CANCELLED, 'the other member ended the stream');
    stream.onEnd = (end) => {
      if (this.#state.type !== 'open' || this.#state.stream !== stream) {
        return;
      }
      channel.close();
      if (env.clock.monoMs() - sinceMs >= GOOD_CONNECTION_MS) {
        this.#failures = 0;
      }
      this.#pause(end.message);
      if (end.status === RpcStatus.FAILED_PRECONDITION && end.message.includes(REMOVED_WORDS)) {
        onRemoved();
      }
    };
  }

  #nextAddress(): string {
    const { to, elsewhere } = this.#options;
    const others = elsewhere().filter((address) => address !== to.address);
    const tries = this.#failures - PATIENCE;
    return others.length === 0 || tries < 0 || tries % 2 === 1
      ? to.address
      : (others[(tries / 2) % others.length] as string);
  }

  #pause(reason: string): void {
    const { env, to, identity, onUnreachable } = this.#options;
    this.#queue = [];
    if (wasRemoved(identity().membership, to.id)) {
      this.#state = { type: 'idle' };
      return;
    }
    const limitMs = exponentialMs(PAUSE_MIN_MS, this.#failures, PAUSE_MAX_MS);
    this.#failures++;
    const timer = env.clock.setTimer(
      limitMs * (0.5 + env.rng.float() / 2),
      () => {
        if (this.#state.type === 'pausing') {
          // Two followers exchange nothing until their leader fails. A message that is lost then would cost a whole election round.
          this.#open();
        }
      },
      'pd-link-pause',
    );
    this.#state = { type: 'pausing', timer };
    // Warn at the first failure and rarely afterwards, because a member may be down for hours.
    const fields = { to: describeMember({ ...to, address: this.#address }), reason, failures: this.#failures };
    if (Number.isInteger(Math.log2(this.#failures))) {
      env.log.warn(fields, 'no connection to another PD member');
    } else {
      env.log.debug(fields, 'no connection to another PD member');
    }
    onUnreachable(to.id);
  }
}
