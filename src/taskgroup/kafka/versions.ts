/** The requests that braid sends to Kafka, each in the newest version that a broker supports. */
import type { Connection } from '@platformatic/kafka';
import { KafkaError, OLD_BROKER_HINT } from './failure.ts';
import type { KafkaLibrary } from './library.ts';

/** Newest first. The versions of one request take the same arguments, and their responses have the fields that braid reads. */
const VERSIONS = {
  createTopics: ['createTopicsV7'],
  deleteGroups: ['deleteGroupsV2'],
  deleteRecords: ['deleteRecordsV2'],
  deleteTopics: ['deleteTopicsV6'],
  describeGroups: ['describeGroupsV5'],
  fetch: ['fetchV12'],
  findCoordinator: ['findCoordinatorV4'],
  heartbeat: ['heartbeatV4'],
  initProducerId: ['initProducerIdV4'],
  joinGroup: ['joinGroupV9', 'joinGroupV7'],
  leaveGroup: ['leaveGroupV5', 'leaveGroupV4'],
  listOffsets: ['listOffsetsV7'],
  // The library encodes version 11 wrongly.
  metadata: ['metadataV12', 'metadataV10'],
  offsetCommit: ['offsetCommitV8'],
  produce: ['produceV9'],
  syncGroup: ['syncGroupV5'],
} as const;

type Apis = KafkaLibrary['apis'];
type Versions = typeof VERSIONS;
type RequestName = keyof Versions;

/** A request that the broker does not support fails permanently when it is used, because a sink needs only a few of them. */
export type KafkaRequests = { readonly [Name in RequestName]: Apis[Versions[Name][0]]['api']['async'] } & {
  /** @throws KafkaError if the broker lacks one of the requests */
  requireAll(): void;
};

/** Asks the broker. It closes the connection without an answer if it is sent a version that it does not know. */
export async function negotiate(
  { apis }: KafkaLibrary,
  connection: Connection,
  broker: string,
): Promise<KafkaRequests> {
  const { apiKeys } = await apis.apiVersionsV3.api.async(connection, 'braid', '1');
  const isSupported = ({ key, version }: { readonly key: number; readonly version: number }): boolean =>
    apiKeys.some(
      ({ apiKey, minVersion, maxVersion }) => apiKey === key && minVersion <= version && version <= maxVersion,
    );
  const missing: (() => never)[] = [];
  const requests = Object.entries(VERSIONS).map(([name, modules]) => {
    const versions = modules.map((module) => apis[module]);
    const chosen = versions.find(({ api }) => isSupported(api));
    const refuse = (): never => {
      const known = versions.map(({ api }) => api.version).join(' or ');
      const message = `Kafka at ${broker} does not support version ${known} of the request ${name}`;
      throw new KafkaError(message, 'UNSUPPORTED_VERSION', { hint: OLD_BROKER_HINT });
    };
    if (chosen === undefined) {
      missing.push(refuse);
    }
    return [name, chosen?.api.async ?? refuse];
  });
  return { ...Object.fromEntries(requests), requireAll: () => missing[0]?.() } as KafkaRequests;
}
