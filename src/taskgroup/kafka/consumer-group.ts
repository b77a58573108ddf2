/**
 * The consumer groups of a task group: the one of the heartbeat topic, which has the group's name, and one for each task on
 * the sync topic. They speak Kafka's consumer protocol, so its tools show them; its user data carry task ids and the generation.
 */
import { fromUtf8 } from '../../base/bytes.ts';
import { heartbeatTopic, syncTopic } from '../backend.ts';
import type { JoinOptions, Member } from '../membership.ts';
import { type KafkaCluster, REQUEST_MS, type RequestLimits } from './cluster.ts';
import type { Request } from './connections.ts';
import { tolerating } from './failure.ts';

const PROTOCOL_TYPE = 'consumer';
const PROTOCOL_VERSION = 0;
const NO_GENERATION = -1;

/** A member in one of Kafka's generations. */
export interface Seat {
  readonly memberId: string;
  readonly round: number;
}

export class ConsumerGroup {
  readonly #cluster: KafkaCluster;
  readonly #name: string;
  /** Names the braid cluster, so that the broker refuses tasks of another one. */
  readonly #protocol: string;

  constructor(cluster: KafkaCluster, name: string, clusterId: string) {
    this.#cluster = cluster;
    this.#name = name;
    this.#protocol = `braid-${clusterId}`;
  }

  /** Answered when all members have asked or were given up. Only the leader is told the members. */
  async join(
    memberId: string,
    { taskID, sessionTimeoutMs }: JoinOptions,
    signal: AbortSignal,
  ): Promise<Seat & { readonly members: readonly Member[] }> {
    const rebalanceMs = 2 * sessionTimeoutMs;
    const metadata = this.#cluster.library.Writer.create()
      .appendInt16(PROTOCOL_VERSION)
      .appendInt32(1)
      .appendString(heartbeatTopic(this.#name), false)
      .appendBytes(Buffer.from(taskID), false).buffer;
    const protocols = [{ name: this.#protocol, metadata }];
    const answer = await this.#ask(
      (to, api) =>
        api.joinGroup(to, this.#name, sessionTimeoutMs, rebalanceMs, memberId, null, PROTOCOL_TYPE, protocols, null),
      { signal, limitMs: rebalanceMs + REQUEST_MS },
    );
    const members = answer.members.map((member) => this.#memberOf(member.memberId, member.metadata));
    return { memberId: answer.memberId ?? memberId, round: answer.generationId, members };
  }

  /** Resolves with the generation that the leader gave. The leader takes the one partition of the heartbeat topic. */
  async sync(
    { memberId, round }: Seat,
    members: readonly Member[],
    generation: number,
    signal: AbortSignal,
  ): Promise<number> {
    const assignments = members.map((member) => ({
      memberId: member.memberId,
      assignment: this.#cluster.library.Writer.create()
        .appendInt16(PROTOCOL_VERSION)
        .appendInt32(1)
        .appendString(heartbeatTopic(this.#name), false)
        .appendArray(
          member.memberId === memberId ? [0] : [],
          (to, partition) => to.appendInt32(partition),
          false,
          false,
        )
        .appendInt32(Int32Array.BYTES_PER_ELEMENT)
        .appendInt32(generation).buffer,
    }));
    const { assignment } = await this.#ask(
      (to, api) => api.syncGroup(to, this.#name, round, memberId, null, PROTOCOL_TYPE, this.#protocol, assignments),
      { signal },
    );
    return assignment.readInt32BE(assignment.length - Int32Array.BYTES_PER_ELEMENT);
  }

  async heartbeat({ memberId, round }: Seat, limits: RequestLimits): Promise<void> {
    await this.#ask((to, api) => api.heartbeat(to, this.#name, round, memberId, null), limits);
  }

  async remove(memberId: string, limits?: RequestLimits): Promise<void> {
    await this.#cluster
      .patiently(() => this.#ask((to, api) => api.leaveGroup(to, this.#name, [{ memberId }]), limits), limits)
      .catch(tolerating('UNKNOWN_MEMBER_ID', 'GROUP_ID_NOT_FOUND'));
  }

  /** During a rebalance the broker does not tell task ids; they are empty then. */
  async members(): Promise<readonly Member[]> {
    const { groups } = await this.#cluster.patiently(() =>
      this.#ask((to, api) => api.describeGroups(to, [this.#name], false)),
    );
    return groups
      .filter(({ protocolData }) => protocolData === '' || protocolData === this.#protocol)
      .flatMap(({ members }) =>
        members.map(({ memberId, memberMetadata }) => this.#memberOf(memberId, memberMetadata)),
      );
  }

  /** Stores in the task's own consumer group how far it has read the sync topic. */
  async commitReader(taskID: string, offset: number, limits: RequestLimits): Promise<void> {
    const group = this.#readerGroup(taskID);
    const partitions = [{ partitionIndex: 0, committedOffset: BigInt(offset), committedLeaderEpoch: -1 }];
    const topics = [{ name: syncTopic(this.#name), partitions }];
    await this.#cluster.askCoordinator(
      group,
      (to, api) => api.offsetCommit(to, group, NO_GENERATION, '', null, topics),
      limits,
    );
  }

  /** Never fails: what is left over expires with the broker's retention of offsets. */
  async forgetReader(taskID: string, limits?: RequestLimits): Promise<void> {
    const group = this.#readerGroup(taskID);
    await this.#cluster.askCoordinator(group, (to, api) => api.deleteGroups(to, [group]), limits).catch(() => {});
  }

  #readerGroup(taskID: string): string {
    return `${syncTopic(this.#name)}.${taskID}`;
  }

  #ask<T>(request: Request<T>, limits?: RequestLimits): Promise<T> {
    return this.#cluster.askCoordinator(this.#name, request, limits);
  }

  #memberOf(memberId: string, subscription: Uint8Array | null): Member {
    if (subscription === null || subscription.length === 0) {
      return { memberId, taskID: '' };
    }
    const reader = this.#cluster.library.Reader.from(Buffer.from(subscription));
    reader.readInt16();
    reader.readArray((topics) => topics.readString(false), false, false);
    return { memberId, taskID: fromUtf8(reader.readBytes(false)) };
  }
}
