/** An idempotent producer of one topic: all replicas in sync have a record before it counts, and a repeated request adds nothing. */
import type { MessageRecord, NumericMap } from '@platformatic/kafka';
import type { produceV9 } from '@platformatic/kafka/apis';
import { AppError } from '../../base/app-error.ts';
import { portionsOf } from '../../base/portions.ts';
import { sumOf } from '../../base/sum.ts';
import { KIB, MIB } from '../../base/units.ts';
import type { BrokerAddress } from './address.ts';
import { type KafkaCluster, REQUEST_MS, type TopicSpec } from './cluster.ts';
import { KafkaError, reasonOf, responseOf } from './failure.ts';

const ACKS_ALL = -1;
/** Below what brokers take unless they are told otherwise. A larger record goes alone. */
const REQUEST_BYTES = 512 * KIB;
/** A large record needs more time than other requests, or it would never pass a slow link. */
const MS_PER_MIB = 1_000;
/** Framing and headers of a record, at most. */
const RECORD_OVERHEAD_BYTES = 200;
/** Sequence numbers have 31 bits. */
const RECORDS_PER_IDENTITY = 2 ** 30;
/** The broker has forgotten this producer. */
const FORGOTTEN = ['OUT_OF_ORDER_SEQUENCE_NUMBER', 'UNKNOWN_PRODUCER_ID', 'INVALID_PRODUCER_EPOCH'];

export interface OutgoingRecord {
  readonly partition: number;
  readonly key?: Uint8Array;
  /** Undefined is a tombstone. */
  readonly value: Uint8Array | undefined;
  readonly headers?: Readonly<Record<string, string>>;
}

interface Identity {
  readonly producerId: bigint;
  readonly producerEpoch: number;
  /** The next number by `topic:partition`. */
  readonly sequences: NumericMap;
  sent: number;
}

const messageOf = (topic: string, { partition, key, value, headers = {} }: OutgoingRecord): MessageRecord =>
  ({
    topic,
    partition,
    key: key && Buffer.from(key),
    value: value && Buffer.from(value),
    headers: new Map(Object.entries(headers).map(([name, text]) => [Buffer.from(name), Buffer.from(text)])),
  }) as MessageRecord;

const sizeOf = ({ key, value }: OutgoingRecord): number =>
  (key?.length ?? 0) + (value?.length ?? 0) + RECORD_OVERHEAD_BYTES;

function acceptedPartitions(outcome: PromiseSettledResult<unknown>): readonly number[] {
  const response = outcome.status === 'fulfilled' ? outcome.value : responseOf(outcome.reason);
  const { responses = [] } = (response ?? {}) as Partial<produceV9.ProduceResponse>;
  return responses
    .flatMap(({ partitionResponses }) => partitionResponses)
    .flatMap(({ index, errorCode }) => (errorCode === 0 ? index : []));
}

export class Producer {
  readonly #cluster: KafkaCluster;
  readonly #topic: TopicSpec;
  #identity: Identity | undefined;
  #last: Promise<unknown> = Promise.resolve();

  constructor(cluster: KafkaCluster, topic: TopicSpec) {
    this.#cluster = cluster;
    this.#topic = topic;
  }

  /**
   * Calls take turns. Resolves with the first offset of the last request, which is that of a single record.
   *
   * @param stored receives each record that the brokers have acknowledged, also if other partitions fail
   */
  send(records: readonly OutgoingRecord[], signal?: AbortSignal, stored?: Set<OutgoingRecord>): Promise<number> {
    const sent = this.#last.then(async () => {
      let offset = 0;
      for (const portion of portionsOf(records, sizeOf, REQUEST_BYTES)) {
        offset = await this.#sendPortion(portion, signal, stored ?? new Set());
      }
      return offset;
    });
    this.#last = sent.catch(() => {});
    return sent;
  }

  async #sendPortion(
    records: readonly OutgoingRecord[],
    signal: AbortSignal | undefined,
    stored: Set<OutgoingRecord>,
  ): Promise<number> {
    const identity = this.#identity ?? (await this.#newIdentity(signal));
    // It is kept only after a success: other records under numbers that may have been used would be dropped as repeats.
    this.#identity = undefined;
    let offset: number;
    try {
      offset = await this.#cluster.patiently(() => this.#attempt(identity, records, signal, stored), { signal });
    } catch (error) {
      const reason = reasonOf(error);
      throw error instanceof AppError && FORGOTTEN.includes(reason ?? '')
        ? new KafkaError(error.message, reason, { retry: 'backoff' })
        : error;
    }
    records.forEach(({ partition }) => identity.sequences.postIncrement(`${this.#topic.name}:${partition}`, 1, 0));
    identity.sent += records.length;
    this.#identity = identity.sent < RECORDS_PER_IDENTITY ? identity : undefined;
    return offset;
  }

  async #newIdentity(signal: AbortSignal | undefined): Promise<Identity> {
    const cluster = this.#cluster;
    const { producerId, producerEpoch } = await cluster.patiently(
      () =>
        cluster.askAny(
          `producer for ${this.#topic.name}`,
          (to, api) => api.initProducerId(to, null, REQUEST_MS, -1n, -1),
          { signal },
        ),
      { signal },
    );
    return { producerId, producerEpoch, sequences: new cluster.library.NumericMap(), sent: 0 };
  }

  async #attempt(
    identity: Identity,
    portion: readonly OutgoingRecord[],
    signal: AbortSignal | undefined,
    stored: Set<OutgoingRecord>,
  ): Promise<number> {
    const { name } = this.#topic;
    const records = portion.filter((record) => !stored.has(record));
    const { leaders } = await this.#cluster.topic(this.#topic, { signal });
    // A topic that was created anew may have fewer partitions; any broker says so.
    const leaderOf = ({ partition }: OutgoingRecord): BrokerAddress =>
      (leaders[partition] ?? leaders[0]) as BrokerAddress;
    const limitMs = REQUEST_MS + Math.floor(sumOf(records, sizeOf) / MIB) * MS_PER_MIB;
    const requests = [...Map.groupBy(records, leaderOf)].map(([leader, own]) => {
      const messages = own.map((record) => messageOf(name, record));
      return this.#cluster.ask(
        leader,
        `topic ${name}`,
        (to, api) => api.produce(to, ACKS_ALL, REQUEST_MS, messages, identity),
        { signal, limitMs },
      );
    });
    const accepted = new Set((await Promise.allSettled(requests)).flatMap(acceptedPartitions));
    records.filter(({ partition }) => accepted.has(partition)).forEach((record) => stored.add(record));
    const [answer] = await Promise.all(requests);
    return Number(typeof answer === 'object' ? answer.responses[0]?.partitionResponses[0]?.baseOffset : undefined);
  }
}
