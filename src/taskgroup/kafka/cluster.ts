/**
 * A Kafka cluster: which broker to ask, and asking again while it moves things around. The library speaks the protocol; its
 * consumer is not used, because it tells nobody which heartbeat was answered and silently joins again after a lost session.
 */
import { AppError } from '../../base/app-error.ts';
import { type Clock, sleep } from '../../env/clock.ts';
import { withinTime } from '../../env/time-limit.ts';
import { type BrokerAddress, brokerText, type KafkaAddress } from './address.ts';
import { Connections, type Request } from './connections.ts';
import { isHangUp, KafkaError, kafkaErrorOf, reasonOf, tolerating } from './failure.ts';
import { type KafkaLibrary, loadKafkaLibrary } from './library.ts';

export const REQUEST_MS = 15_000;
/** Longer than a broker takes to restart or to load its groups. */
const PATIENCE_MS = 30_000;
const RETRY_MS_MIN = 50;
const RETRY_MS_MAX = 500;
const BROKER_DEFAULT = -1;
const GROUP_COORDINATOR = 0;

/** How a topic is created if it is missing. One that exists is taken as it is. */
export interface TopicSpec {
  readonly name: string;
  readonly partitions: number | undefined;
  readonly settings: Readonly<Record<string, string>>;
  /** Asked before it is created; rejects if the topic is not wanted any more. */
  readonly confirm?: () => Promise<unknown>;
}

export interface TopicInfo {
  /** Differs for a topic that was deleted and created again. */
  readonly id: string;
  /** By partition. */
  readonly leaders: readonly BrokerAddress[];
}

export interface RequestLimits {
  readonly signal?: AbortSignal | undefined;
  readonly limitMs?: number;
}

export class KafkaCluster {
  readonly library: KafkaLibrary;
  readonly clock: Clock;
  readonly #connections: Connections;
  readonly #closed = new AbortController();
  /** The given brokers and those that they told of, by their text; one that fails goes to the end. */
  readonly #brokers: Map<string, BrokerAddress>;
  readonly #topics = new Map<string, TopicInfo>();
  readonly #coordinators = new Map<string, BrokerAddress>();
  #hasBeenAnswered = false;
  #firstHangUpMs: number | undefined;

  private constructor(library: KafkaLibrary, address: KafkaAddress, clock: Clock) {
    this.library = library;
    this.clock = clock;
    this.#connections = new Connections(library, address);
    this.#brokers = new Map(address.brokers.map((broker) => [brokerText(broker), broker]));
  }

  /** What `prepare` returns owns the cluster. If it fails or `signal` aborts, nothing stays open. */
  static async open<T>(
    address: KafkaAddress,
    clock: Clock,
    signal: AbortSignal | undefined,
    prepare: (cluster: KafkaCluster) => Promise<T>,
  ): Promise<T> {
    const cluster = new KafkaCluster(await loadKafkaLibrary(), address, clock);
    try {
      return await withinTime(clock, 10 * PATIENCE_MS, [signal], () => prepare(cluster));
    } catch (error) {
      cluster.close();
      throw error;
    }
  }

  close(): void {
    this.#closed.abort(new AppError('ClientClosed', 'the connection to Kafka was closed'));
    this.#connections.closeIdle();
  }

  /** Repeats `attempt` for some time while it fails in a way that can pass. */
  async patiently<T>(attempt: () => Promise<T>, { signal, limitMs = PATIENCE_MS }: RequestLimits = {}): Promise<T> {
    const untilMs = this.clock.monoMs() + limitMs;
    for (let delayMs = RETRY_MS_MIN; ; delayMs = Math.min(2 * delayMs, RETRY_MS_MAX)) {
      try {
        return await attempt();
      } catch (error) {
        if (!(error instanceof AppError && error.retryable) || this.clock.monoMs() + delayMs > untilMs) {
          throw error;
        }
      }
      await sleep(this.clock, delayMs, 'kafka-retry', signal);
    }
  }

  /** One attempt. @param about names the topic or group in messages */
  async ask<T>(
    broker: BrokerAddress,
    about: string,
    request: Request<T>,
    { signal, limitMs = REQUEST_MS }: RequestLimits = {},
  ): Promise<T> {
    try {
      const answer = await withinTime(this.clock, limitMs, [signal, this.#closed.signal], (ended) =>
        this.#connections.use(broker, ended, request),
      );
      this.#hasBeenAnswered = true;
      return answer;
    } catch (cause) {
      signal?.throwIfAborted();
      const error = kafkaErrorOf(`Kafka at ${brokerText(broker)}, ${about}`, cause);
      if (this.#isWrongListener(cause)) {
        throw new KafkaError(`Kafka at ${brokerText(broker)} closes every connection without an answer`, undefined, {
          hint: 'check that this is the port of a broker, and whether it requires TLS (kafkas://) or authentication',
          cause,
        });
      }
      if (error.retryable) {
        this.#topics.clear();
        this.#coordinators.clear();
        this.#brokers.delete(brokerText(broker));
        this.#brokers.set(brokerText(broker), broker);
      }
      throw error;
    }
  }

  /** A listener that needs TLS or authentication hangs up. So does a proxy while its broker starts, but not for long. */
  #isWrongListener(cause: unknown): boolean {
    const nowMs = this.clock.monoMs();
    this.#hasBeenAnswered ||= reasonOf(cause) !== undefined;
    if (this.#hasBeenAnswered || !isHangUp(cause)) {
      return false;
    }
    this.#firstHangUpMs ??= nowMs;
    return nowMs - this.#firstHangUpMs >= PATIENCE_MS;
  }

  askAny<T>(about: string, request: Request<T>, limits?: RequestLimits): Promise<T> {
    const [first] = this.#brokers.values();
    return this.ask(first as BrokerAddress, about, request, limits);
  }

  async askCoordinator<T>(group: string, request: Request<T>, limits?: RequestLimits): Promise<T> {
    const about = `consumer group ${group}`;
    let broker = this.#coordinators.get(group);
    if (broker === undefined) {
      const found = await this.askAny(about, (to, api) => api.findCoordinator(to, GROUP_COORDINATOR, [group]), limits);
      broker = found.coordinators[0] as BrokerAddress;
      this.#coordinators.set(group, broker);
    }
    return this.ask(broker, about, request, limits);
  }

  /** Brokers that use ZooKeeper do not forward the requests that create or delete topics. */
  async askController<T>(about: string, request: Request<T>, limits?: RequestLimits): Promise<T> {
    const { brokers, controllerId } = await this.askAny(about, (to, api) => api.metadata(to, [], false, false), limits);
    const controller = brokers.find(({ nodeId }) => nodeId === controllerId);
    return controller === undefined
      ? this.askAny(about, request, limits)
      : this.ask(controller, about, request, limits);
  }

  /** Creates the topic if it is missing, and fails in a way that can pass until it is there. */
  async topic(spec: TopicSpec, limits?: RequestLimits): Promise<TopicInfo> {
    return this.#topics.get(spec.name) ?? this.freshTopic(spec, limits);
  }

  async freshTopic(spec: TopicSpec, limits?: RequestLimits): Promise<TopicInfo> {
    const { name } = spec;
    const found = await this.askAny(`topic ${name}`, (to, api) => api.metadata(to, [name], false, false), limits).catch(
      tolerating('UNKNOWN_TOPIC_OR_PARTITION'),
    );
    if (found === undefined) {
      await spec.confirm?.();
      await this.#create(spec, limits);
    }
    found?.brokers.forEach((broker) => this.#brokers.set(brokerText(broker), broker));
    const topic = found?.topics[0];
    const leaders = (topic?.partitions ?? [])
      .toSorted((a, b) => a.partitionIndex - b.partitionIndex)
      .map(({ leaderId }) => found?.brokers.find(({ nodeId }) => nodeId === leaderId));
    if (topic === undefined || leaders.length === 0 || !leaders.every((leader) => leader !== undefined)) {
      throw new KafkaError(`a partition of the Kafka topic ${name} has no leader`, 'LEADER_NOT_AVAILABLE', {
        retry: 'backoff',
        hint: 'check that all brokers are running',
      });
    }
    const info = { id: topic.topicId, leaders };
    this.#topics.set(name, info);
    return info;
  }

  async #create({ name, partitions, settings }: TopicSpec, limits?: RequestLimits): Promise<void> {
    const topic = {
      name,
      numPartitions: partitions ?? BROKER_DEFAULT,
      replicationFactor: BROKER_DEFAULT,
      assignments: [],
    };
    const createWith = (configs: { name: string; value: string }[]): Promise<unknown> =>
      this.askController(
        `creating topic ${name}`,
        (to, api) => api.createTopics(to, [{ ...topic, configs }], REQUEST_MS, false),
        limits,
      ).catch(tolerating('TOPIC_ALREADY_EXISTS'));
    await createWith(Object.entries(settings).map(([setting, value]) => ({ name: setting, value }))).catch(
      (error: unknown) => {
        // Hosted brokers restrict settings; theirs have to do then.
        tolerating('POLICY_VIOLATION', 'INVALID_CONFIG')(error);
        return createWith([]);
      },
    );
  }
}
