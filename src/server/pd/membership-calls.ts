/** braid.pd.v1.Group/Join and UpdateMember, as the leader answers them. */
import { RpcError, RpcStatus } from '../../env/net.ts';
import { FIRST_FEATURE_LEVEL } from '../../meta/feature-level.ts';
import { refused } from '../../pd/schedule/verdict.ts';
import { tooOld } from '../../pd/time/process-manager.ts';
import type { PdMember } from '../../pd/pd-member.ts';
import type { ServiceBuilder } from '../../rpc/service-builder.ts';
import { groupMethods } from '../../rpc/services/group.ts';

export function addMembershipCalls(builder: ServiceBuilder, member: () => PdMember | undefined): void {
  const running = (): PdMember => {
    const found = member();
    if (found === undefined) {
      throw new RpcError(RpcStatus.UNAVAILABLE, 'not leader: this member is starting');
    }
    return found;
  };
  builder.unary(groupMethods.join, async ({ name, address, featureLevel }) => {
    const { group, clusterId, node } = running();
    const level = Math.max(FIRST_FEATURE_LEVEL, featureLevel);
    const result =
      level < group.state.featureLevel
        ? refused(tooOld(`the PD member ${name}`, level, group.state.featureLevel))
        : await group.addMember({ name, address });
    if (result.type === 'refused') {
      const { code, message, hint } = result.refusal;
      return { refusal: { code, message, hint }, clusterId: '0', memberId: 0 };
    }
    if (result.value.audit !== undefined) {
      node?.placement.listAudited(result.value.audit);
    }
    return { refusal: undefined, clusterId: String(clusterId), memberId: result.value.id };
  });
  builder.unary(groupMethods.updateMember, async (request) => {
    const { group, clusterId } = running();
    const { memberId: id, name, address } = request;
    if (BigInt(request.clusterId) !== clusterId || !group.membership.members.some((known) => known.id === id)) {
      throw new RpcError(RpcStatus.FAILED_PRECONDITION, `cluster ${clusterId} has no PD member ${id}`);
    }
    await group.updateMember({ id, name, address });
    return {};
  });
}
