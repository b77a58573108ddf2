/** Opens what a group coordinates through: the placement service, or Kafka beside it. */
import type { Logger } from '../../env/log.ts';
import type { GroupDefinition } from '../../meta/task-group.ts';
import type { GroupBackend } from '../../taskgroup/backend.ts';
import { embeddedBackend } from '../../taskgroup/embedded/backend.ts';
import { reportedMembership } from '../../taskgroup/embedded/reported-membership.ts';
import type { KafkaBackend } from '../../taskgroup/kafka/backend.ts';
import type { ClientCore } from '../core/client-core.ts';
import { coordinatorCalls } from './coordinator-calls.ts';

export interface OpenBackend extends GroupBackend {
  /** To be closed. */
  readonly kafka?: KafkaBackend;
}

/**
 * The cluster keeps the brokers of a group without their options, and options that it does hand out are not followed: they
 * name files with secrets, and whoever may create a group must not choose which of them an administrator sends where.
 */
export const withoutOptions = (brokers: string): string => brokers.replace(/\?.*/s, '');

/** For a group that is about to be created: a wrong address must not leave one behind. */
export async function requireBrokers(
  core: ClientCore,
  kafka: string | undefined,
  signal: AbortSignal | undefined,
): Promise<void> {
  if (kafka !== undefined) {
    await (await import('../../taskgroup/kafka/backend.ts')).reachBrokers(kafka, core.env.clock, signal);
  }
}

/** @param reading aborts the reads from PD */
export async function openBackend(
  core: ClientCore,
  group: GroupDefinition,
  options: {
    readonly kafka?: string | undefined;
    readonly signal?: AbortSignal | undefined;
    readonly log?: Logger | undefined;
  },
  reading?: AbortSignal,
): Promise<OpenBackend> {
  const env = { clock: core.env.clock, log: options.log ?? core.env.log };
  const calls = coordinatorCalls(core, group, reading);
  const embedded = embeddedBackend(env, calls);
  if (group.brokers === '') {
    return embedded;
  }
  const { checkpoints } = embedded;
  const { openKafkaBackend } = await import('../../taskgroup/kafka/backend.ts');
  const kafka = await openKafkaBackend({
    ...env,
    brokers: options.kafka ?? withoutOptions(group.brokers),
    group: group.name,
    cluster: String(core.pd.clusterId),
    checkpoints,
    signal: options.signal,
  });
  return { membership: reportedMembership(kafka.membership, calls), syncLog: kafka.syncLog, checkpoints, kafka };
}
