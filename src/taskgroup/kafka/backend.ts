/** A group that coordinates through Kafka. Checkpoints stay in the cluster: claims need compare-and-swap, which Kafka lacks. */
import type { Clock } from '../../env/clock.ts';
import type { Logger } from '../../env/log.ts';
import { type GroupBackend, heartbeatTopic, syncTopic } from '../backend.ts';
import type { CheckpointStore } from '../checkpoint-store.ts';
import type { Member } from '../membership.ts';
import { parseKafkaAddress } from './address.ts';
import { KafkaCluster, REQUEST_MS } from './cluster.ts';
import { ConsumerGroup } from './consumer-group.ts';
import { tolerating } from './failure.ts';
import { KafkaSession } from './session.ts';
import { KafkaSyncLog } from './sync-log.ts';

export interface KafkaBackendOptions {
  /** `kafka://host:9092,host:9092`, with the options for TLS and signing in. */
  readonly brokers: string;
  readonly group: string;
  /** The id of the braid cluster. */
  readonly cluster: string;
  readonly clock: Clock;
  readonly log: Logger;
  readonly checkpoints: CheckpointStore;
  /** Gives up the opening. */
  readonly signal?: AbortSignal | undefined;
}

export interface KafkaBackend extends GroupBackend {
  /** Whom the broker counts as members now. During a rebalance their task ids are empty. */
  members(): Promise<readonly Member[]>;
  /** Ends the session of a member from outside the group. */
  evict(memberId: string): Promise<void>;
  /** Deletes the topics of the group. */
  drop(): Promise<void>;
  /** Sessions that have not left fall silent, as in a crash. */
  close(): Promise<void>;
}

/** Resolves when a broker answers that supports the requests of a group. Creates nothing. */
export const reachBrokers = (brokers: string, clock: Clock, signal: AbortSignal | undefined): Promise<void> =>
  KafkaCluster.open(parseKafkaAddress(brokers), clock, signal, async (kafka) => {
    await kafka.patiently(() =>
      kafka.askAny('its brokers', (to, api) => {
        api.requireAll();
        return api.metadata(to, [], false, false);
      }),
    );
    kafka.close();
  });

/** Creates the heartbeat and sync topics unless they exist. */
export async function openKafkaBackend(options: KafkaBackendOptions): Promise<KafkaBackend> {
  const { group: name, clock, log, checkpoints } = options;
  return KafkaCluster.open(
    parseKafkaAddress(options.brokers),
    clock,
    options.signal,
    async (kafka): Promise<KafkaBackend> => {
      const [syncLog] = await Promise.all([
        KafkaSyncLog.open(kafka, name, checkpoints),
        kafka.patiently(() => kafka.topic({ name: heartbeatTopic(name), partitions: 1, settings: {} })),
      ]);
      const group = new ConsumerGroup(kafka, name, options.cluster);
      return {
        membership: { join: (join) => new KafkaSession({ clock, log, group, checkpoints, syncLog }, join) },
        syncLog,
        checkpoints,
        members: () => group.members(),
        evict: (memberId) => group.remove(memberId),
        drop: async () => {
          const topics = [{ name: syncTopic(name) }, { name: heartbeatTopic(name) }];
          await kafka.patiently(() =>
            kafka
              .askController(`topics of ${name}`, (to, api) => api.deleteTopics(to, topics, REQUEST_MS))
              .catch(tolerating('UNKNOWN_TOPIC_OR_PARTITION')),
          );
        },
        close: () => Promise.resolve(kafka.close()),
      };
    },
  );
}
