/** braid.admin.v1.Admin: the members of the placement service itself. */
import type { ServerCall } from '../../env/net.ts';
import type {
  ChangeMemberResponse,
  RemoveMemberRequest,
  Member as WireMember,
} from '../../gen/braid/admin/v1/admin.ts';
import type { Problem } from '../../pd/cluster/statistics.ts';
import type { GroupStatus, MemberStatus } from '../../pd/replication/group-loop.ts';
import type { MemberChangeOptions } from '../../pd/replication/membership-change.ts';
import type { Member } from '../../pd/replication/membership.ts';
import type { Result } from '../../pd/schedule/verdict.ts';
import { adminMethods } from '../../rpc/services/admin.ts';
import { refusalToWire } from './admin-wire.ts';
import type { Scheme } from './config.ts';
import { authorOf } from './author.ts';
import type { LeaderServiceBuilder, ServiceContext } from './context.ts';
import { urlOf } from './discovery-service.ts';

export const memberToWire = (member: MemberStatus, scheme: Scheme): WireMember => ({
  name: member.name,
  id: member.id,
  clientUrls: [urlOf(member, scheme)],
  isLeader: member.isLeader,
  isVoter: member.isVoter,
  isAnswering: member.isAnswering ?? false,
  lag: member.lag ?? 0,
  leaderPriority: member.leaderPriority,
});

/** Members that do not answer: one more, and the service may stop. */
export const memberProblems = (status: GroupStatus): Problem[] =>
  status.members
    .filter((member) => member.isAnswering === false)
    .map(({ name, address }) => ({
      code: 'MemberSilent',
      message: `the PD member ${name} at ${address} is unreachable`,
      hint: `start it again, or replace it: braid ctl pd member remove ${name}`,
    }));

type ChangeRequest = Pick<RemoveMemberRequest, 'header' | 'expectVersion'>;

function optionsOf({ header, expectVersion }: ChangeRequest, call: ServerCall): MemberChangeOptions {
  return { author: authorOf(header, call), expectVersion };
}

/** Every change is written to the event list, with who asked for it. */
export function addMemberCalls(builder: LeaderServiceBuilder, context: ServiceContext): void {
  const { node, scheme } = context;
  const { group } = context.member;
  const reply = (result: Result<Member>): ChangeMemberResponse => {
    if (result.type === 'refused') {
      return { refusal: refusalToWire(result.refusal), member: undefined };
    }
    const { id, name, address } = result.value;
    const known = group.status().members.find((member) => member.id === id);
    const member = known ?? { id, name, address, isLeader: false, isVoter: false, isAnswering: false, lag: 0 };
    return { refusal: undefined, member: memberToWire(member, scheme) };
  };
  builder
    .checked(adminMethods.listMembers, () => {
      const { members, term } = group.status();
      return {
        members: members.map((member) => memberToWire(member, scheme)),
        term,
        version: group.membership.version,
      };
    })
    .checked(adminMethods.removeMember, async (request, call) => {
      const result = await group.removeMember(request.member, request.dryRun, optionsOf(request, call));
      if (result.type === 'ok' && result.value.audit !== undefined) {
        node.placement.listAudited(result.value.audit);
      }
      return reply(result);
    })
    .checked(adminMethods.setMemberPriority, async (request, call) => {
      const options = optionsOf(request, call);
      const result = await group.setPriority(request.member, request.priority, options);
      if (result.type === 'ok') {
        const message = `the leader priority of the PD member ${result.value.name} was set to ${request.priority}`;
        await node.auditor.change(undefined, [{ type: 'member-leader', message, ...options.author }]);
      }
      return reply(result);
    })
    .checked(adminMethods.transferMemberLeader, async (request, call) => {
      const options = optionsOf(request, call);
      const planned = group.planTransfer(request.member === '' ? undefined : request.member, options);
      if (planned.type === 'refused' || planned.value.id === group.id) {
        return reply(planned);
      }
      // Kept first: a member that hands the lead over cannot write any more.
      const message = `PD leadership will be transferred to ${planned.value.name}`;
      await node.auditor.change(undefined, [{ type: 'member-leader', message, ...options.author }]);
      return reply(group.transferLeader(planned.value.name, options));
    });
}
