/** What every member of the placement service answers, in any state: who is who. */
import { VERSION } from '../../base/version.ts';
import { type Member as WireMember, type RequestHeader, ServiceMode } from '../../gen/pdpb.ts';
import { type Member, priorityOf } from '../../pd/replication/membership.ts';
import type { ServiceBuilder } from '../../rpc/service-builder.ts';
import { pdMethods } from '../../rpc/services/pd.ts';
import type { Scheme } from './config.ts';
import { refuseKeyspaces } from './keyspace-calls.ts';

/** What is known at this moment. */
export interface MembersView {
  /** 0 on a member that has not joined its cluster yet. */
  readonly clusterId: bigint;
  readonly members: readonly Member[];
  readonly leader: Member | undefined;
}

export const urlOf = (member: Member, scheme: Scheme): string => `${scheme}://${member.address}`;

/** Clients need URLs with a scheme: old ones dial exactly their host part. */
const memberToWire = (member: Member, scheme: Scheme): WireMember => ({
  name: member.name,
  memberId: String(member.id),
  peerUrls: [urlOf(member, scheme)],
  clientUrls: [urlOf(member, scheme)],
  leaderPriority: priorityOf(member),
  deployPath: '',
  binaryVersion: VERSION,
  gitHash: '',
});

export function addDiscovery(
  builder: ServiceBuilder,
  options: {
    readonly view: () => MembersView;
    readonly scheme: Scheme;
    /** The members as this port lists them, if that differs from `view`. */
    readonly listed?: (header: RequestHeader | undefined) => Promise<MembersView>;
  },
): void {
  refuseKeyspaces(builder);
  const { view, scheme, listed } = options;
  builder
    .unary(pdMethods.getMembers, async ({ header }) => {
      const { clusterId, members, leader } = listed === undefined ? view() : await listed(header);
      const wireLeader = leader === undefined ? undefined : memberToWire(leader, scheme);
      return {
        header: { clusterId: String(clusterId), error: undefined },
        members: members.map((member) => memberToWire(member, scheme)),
        leader: wireLeader,
        etcdLeader: wireLeader,
      };
    })
    .unary(pdMethods.getClusterInfo, () => ({
      header: { clusterId: String(view().clusterId), error: undefined },
      serviceModes: [ServiceMode.PD_SVC_MODE],
      tsoUrls: [],
    }));
}
