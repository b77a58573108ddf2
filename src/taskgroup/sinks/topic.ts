/** Records in a Kafka topic. The key of the change is the key of the record, which keeps the order of each key. */
import { AppError } from '../../base/app-error.ts';
import { utf8 } from '../../base/bytes.ts';
import { KIB, MIB } from '../../base/units.ts';
import type { Clock } from '../../env/clock.ts';
import { KafkaCluster, type TopicInfo, type TopicSpec } from '../kafka/cluster.ts';
import { isHangUp, reasonOf } from '../kafka/failure.ts';
import { type OutgoingRecord, Producer } from '../kafka/producer.ts';
import { formatKey, type FormatOptions, operationOf } from './format.ts';
import { BatchFailure, type Formatted, type Outlet } from './outlet.ts';
import type { TopicTarget } from './target.ts';

/**
 * The largest record has a value and a previous value of 8 MiB each, in which JSON escapes every byte as six. The rest is
 * for keys and other fields. The total stays below the 100 MiB that a broker accepts in one request by default.
 */
export const MESSAGE_BYTES: number = 2 * 6 * 8 * MIB + MIB;
const TOPIC_SETTINGS = { 'max.message.bytes': String(MESSAGE_BYTES) };
const BATCH_BYTES = 512 * KIB;
/** Tasks can disagree on the number of partitions for this long after partitions were added. */
const PARTITION_COUNT_MS = 500;
/** The task retries failures and reports them, so a look-up only has to outlast the creation of a topic. */
const LOOKUP_MS = 3_000;
/** The errors with which a broker refuses the records of a request. */
const RECORD_REASONS = ['MESSAGE_TOO_LARGE', 'RECORD_LIST_TOO_LARGE', 'INVALID_RECORD'];

interface TopicOptions extends FormatOptions {
  readonly clock: Clock;
  readonly warn: (text: string) => void;
}

const isRange = ({ record }: Formatted): boolean => record.type === 'change' && record.change.type === 'delete-range';

/** A broker hangs up on a request above its `socket.request.max.bytes`. */
const mayBeDueToRecords = (error: unknown): error is AppError =>
  error instanceof AppError && (RECORD_REASONS.includes(reasonOf(error) ?? '') || (error.retryable && isHangUp(error)));

export class TopicOutlet implements Outlet {
  readonly batchMax: Outlet['batchMax'] = { bytes: BATCH_BYTES, records: Number.POSITIVE_INFINITY };
  readonly #kafka: KafkaCluster;
  readonly #target: TopicTarget;
  readonly #format: FormatOptions;
  readonly #warn: TopicOptions['warn'];
  readonly #topic: TopicSpec;
  readonly #controlTopic: TopicSpec | undefined;
  readonly #changes: Producer;
  readonly #control: Producer | undefined;
  readonly #contentType: Readonly<Record<string, string>>;
  #partitions: { readonly count: number; readonly askedMs: number } | undefined;

  private constructor(kafka: KafkaCluster, target: TopicTarget, options: TopicOptions) {
    const { format, warn } = options;
    const { topic, partitions, controlTopic } = target;
    this.#kafka = kafka;
    this.#target = target;
    this.#format = options;
    this.#warn = warn;
    this.#topic = { name: topic, partitions, settings: TOPIC_SETTINGS };
    this.#controlTopic =
      controlTopic === undefined ? undefined : { name: controlTopic, partitions: 1, settings: TOPIC_SETTINGS };
    this.#changes = new Producer(kafka, this.#topic);
    this.#control = this.#controlTopic && new Producer(kafka, this.#controlTopic);
    this.#contentType = format === 'cloudevents' ? { 'content-type': 'application/cloudevents+json' } : {};
  }

  static open(target: TopicTarget, options: TopicOptions): Promise<TopicOutlet> {
    return KafkaCluster.open(target.address, options.clock, undefined, (kafka) =>
      Promise.resolve(new TopicOutlet(kafka, target, options)),
    );
  }

  /** Creates the topics if they are missing. */
  async prepare(signal: AbortSignal): Promise<void> {
    for (const topic of [this.#topic, this.#controlTopic].filter((spec) => spec !== undefined)) {
      await this.#lookUp(topic, signal);
    }
  }

  async deliver(batch: readonly Formatted[], signal: AbortSignal, onSafe: (one: Formatted) => void): Promise<void> {
    // A deleted range has to reach every partition, however new.
    const partitions = await this.#partitionCount(batch.some(isRange) ? 0 : PARTITION_COUNT_MS, signal);
    const parts = new Map(batch.map((one) => [one, this.#recordsOf(one, partitions)]));
    const partsOf = (isChange: boolean): OutgoingRecord[] =>
      [...parts].flatMap(([{ record }, outgoing]) => ((record.type === 'change') === isChange ? outgoing : []));
    const stored = new Set<OutgoingRecord>();
    try {
      await this.#changes.send(partsOf(true), signal, stored);
      // Control records follow the changes that they vouch for.
      await this.#control?.send(partsOf(false), signal, stored);
    } catch (error) {
      for (const [one, outgoing] of parts) {
        if (outgoing.every((part) => stored.has(part))) {
          onSafe(one);
        } else if (isRange(one)) {
          // The range is sent to all partitions again, so the later changes must follow it again.
          break;
        }
      }
      throw mayBeDueToRecords(error) ? new BatchFailure(error) : error;
    }
  }

  close(): Promise<void> {
    return Promise.resolve(this.#kafka.close());
  }

  #lookUp(topic: TopicSpec, signal: AbortSignal): Promise<TopicInfo> {
    return this.#kafka.patiently(() => this.#kafka.freshTopic(topic, { signal }), { signal, limitMs: LOOKUP_MS });
  }

  async #partitionCount(ageMaxMs: number, signal: AbortSignal): Promise<number> {
    const known = this.#partitions;
    const askedMs = this.#kafka.clock.monoMs();
    if (known !== undefined && askedMs - known.askedMs < ageMaxMs) {
      return known.count;
    }
    const { leaders } = await this.#lookUp(this.#topic, signal);
    const count = leaders.length;
    if (known !== undefined && count !== known.count) {
      this.#warn(
        `the Kafka topic ${this.#topic.name} now has ${count} partitions instead of ${known.count}, so some keys continue in another partition`,
      );
    }
    this.#partitions = { count, askedMs };
    return count;
  }

  #recordsOf({ record, json }: Formatted, partitions: number): readonly OutgoingRecord[] {
    if (record.type !== 'change') {
      return [{ partition: 0, key: utf8(record.type), value: utf8(json), headers: this.#contentType }];
    }
    const { token, change } = record;
    const headers = { ts: String(change.ts), seq: String(change.number), token, op: operationOf(change) };
    const content = { value: utf8(json), headers: { ...headers, ...this.#contentType } };
    if (change.type === 'delete-range') {
      // Under a key of its own: compaction would drop it for a later write to the first key of the range.
      const key = utf8(`deleteRange/${token}/${change.ts}/${change.number}`);
      return Array.from({ length: partitions }, (_, partition) => ({ partition, key, ...content }));
    }
    const key = formatKey(change.key, this.#format);
    // As Kafka's Java producer chooses, so that the topic can be joined with others.
    const partition = (this.#kafka.library.murmur2(Buffer.from(key)) & 0x7fff_ffff) % partitions;
    const one = { partition, key, ...content };
    return change.type === 'delete' && this.#target.hasTombstones
      ? [one, { ...one, value: undefined, headers }]
      : [one];
  }
}
