/** The sync log on partition 0 of a Kafka topic. */
import { EMPTY_BYTES } from '../../base/bytes.ts';
import { MIB } from '../../base/units.ts';
import { syncTopic } from '../backend.ts';
import type { CheckpointStore } from '../checkpoint-store.ts';
import type { SyncEntry, SyncLog } from '../sync-log.ts';
import type { BrokerAddress } from './address.ts';
import { type KafkaCluster, REQUEST_MS, type TopicSpec } from './cluster.ts';
import type { Request } from './connections.ts';
import { KafkaError, reasonOf, tolerating } from './failure.ts';
import { type LogStart, settleLogStart } from './group-records.ts';
import { Producer } from './producer.ts';

const WAIT_MS = 3000;
const FETCH_BYTES = 4 * MIB;
const LATEST = -1n;
const EARLIEST = -2n;
/** For the fields that only replicas and fetch sessions fill in. */
const NONE = -1;
const READ_UNCOMMITTED = 0;

export class KafkaSyncLog implements SyncLog {
  readonly #cluster: KafkaCluster;
  readonly #topic: TopicSpec;
  readonly #producer: Producer;
  #start: LogStart | undefined;
  #position = 0;

  private constructor(cluster: KafkaCluster, group: string, checkpoints: CheckpointStore) {
    this.#cluster = cluster;
    this.#topic = {
      name: syncTopic(group),
      partitions: 1,
      settings: { 'cleanup.policy': 'delete', 'max.message.bytes': String(2 * MIB) },
      // Whoever still follows a dropped group would bring its topic back.
      confirm: () => checkpoints.read(),
    };
    this.#producer = new Producer(cluster, this.#topic);
  }

  static async open(cluster: KafkaCluster, group: string, checkpoints: CheckpointStore): Promise<KafkaSyncLog> {
    const log = new KafkaSyncLog(cluster, group, checkpoints);
    const { id } = await cluster.patiently(() => cluster.topic(log.#topic));
    const offset = await log.#offset(LATEST);
    log.#start = await cluster.patiently(() => settleLogStart(checkpoints, { topicId: id, offset }));
    return log;
  }

  /** The offset that was asked for last. */
  get position(): number {
    return this.#position;
  }

  async append(value: Uint8Array): Promise<number> {
    try {
      return await this.#producer.send([{ partition: 0, value }]);
    } catch (cause) {
      // The messages have no key, which is what a compacted topic refuses. It would also drop messages that tasks need.
      throw reasonOf(cause) === 'INVALID_RECORD'
        ? new KafkaError((cause as Error).message, 'INVALID_RECORD', {
            hint: `the sync topic must not be compacted: set cleanup.policy of ${this.#topic.name} to delete, or delete the topic`,
            cause,
          })
        : cause;
    }
  }

  async bounds(): Promise<{ readonly begin: number; readonly end: number }> {
    return { begin: await this.#offset(EARLIEST), end: await this.#offset(LATEST) };
  }

  async read(from: number, signal: AbortSignal): Promise<readonly SyncEntry[]> {
    this.#position = from;
    // Out of range is what was truncated, and what lay in a topic that was deleted: both go on with what there is.
    const entries = await this.#fetch(from, signal).catch(tolerating('OFFSET_OUT_OF_RANGE'));
    return entries ?? this.#fetch(await this.#offset(EARLIEST, signal), signal);
  }

  async truncateBefore(offset: number): Promise<void> {
    const partitions = [{ partitionIndex: 0, offset: BigInt(Math.min(offset, await this.#offset(LATEST))) }];
    await this.#ask(() => (to, api) => api.deleteRecords(to, [{ name: this.#topic.name, partitions }], REQUEST_MS));
  }

  /** @param requestFor gets the first offset that belongs to this group */
  #ask<T>(requestFor: (start: number) => Request<T>, signal?: AbortSignal): Promise<T> {
    const attempt = async (): Promise<T> => {
      const { id, leaders } = await this.#cluster.topic(this.#topic, { signal });
      const request = requestFor(this.#start?.topicId === id ? this.#start.offset : 0);
      return this.#cluster.ask(leaders[0] as BrokerAddress, `topic ${this.#topic.name}`, request, { signal });
    };
    return this.#cluster.patiently(attempt, { signal });
  }

  #offset(timestamp: bigint, signal?: AbortSignal): Promise<number> {
    const asked = [
      { name: this.#topic.name, partitions: [{ partitionIndex: 0, currentLeaderEpoch: NONE, timestamp }] },
    ];
    return this.#ask(
      (start) => async (to, api) => {
        const { topics } = await api.listOffsets(to, NONE, READ_UNCOMMITTED, asked);
        return Math.max(start, Number(topics[0]?.partitions[0]?.offset));
      },
      signal,
    );
  }

  #fetch(from: number, signal: AbortSignal): Promise<readonly SyncEntry[]> {
    return this.#ask(
      (start) => async (to, api) => {
        const fetchOffset = BigInt(Math.max(from, start));
        const partitions = [
          {
            partition: 0,
            fetchOffset,
            partitionMaxBytes: FETCH_BYTES,
            currentLeaderEpoch: NONE,
            lastFetchedEpoch: NONE,
          },
        ];
        // This version names topics by their name, whatever the field is called.
        const asked = [{ topicId: this.#topic.name, partitions }];
        const { responses } = await api.fetch(to, WAIT_MS, 1, FETCH_BYTES, READ_UNCOMMITTED, 0, NONE, asked, [], '');
        return (responses[0]?.partitions[0]?.records ?? [])
          .flatMap(({ firstOffset, records }) =>
            records.map(({ offsetDelta, value }) => ({
              offset: Number(firstOffset) + offsetDelta,
              value: new Uint8Array(value ?? EMPTY_BYTES),
            })),
          )
          .filter(({ offset }) => offset >= fetchOffset);
      },
      signal,
    );
  }
}
