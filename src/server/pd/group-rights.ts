/**
 * Limits a user's calls to the task groups that it may run, their streams and their pins. `pd/taskgroup/grants.ts` has the rule.
 * Callers with a role are not limited here.
 */
import { RpcError, RpcStatus, type ServerCall } from '../../env/net.ts';
import type { AccessEntry } from '../../meta/access.ts';
import type { PdNode } from '../../pd/pd-node.ts';
import type { Stream } from '../../pd/stream/stream.ts';
import { grantObstacle } from '../../pd/taskgroup/grants.ts';
import { DENIED, denialOf } from '../../rpc/roles.ts';

/** A denial is logged and audited, so the length of a name that it repeats is bounded. */
const SHOWN_NAME_CHARS = 128;

const shown = (name: string): string => name.substring(0, SHOWN_NAME_CHARS);

const userOf = ({ log }: PdNode, { caller }: ServerCall): AccessEntry | undefined =>
  log.state.access.get('User', caller?.name ?? '');

function deny({ caller }: ServerCall, denial: string): never {
  caller?.noteDenial(denial);
  throw new RpcError(RpcStatus.PERMISSION_DENIED, denial);
}

const denyUser = (call: ServerCall, what: string): never =>
  deny(call, `${DENIED}the user ${call.caller?.name} has no right to ${what}`);

/** Returns the names of the groups that a user may run, in order. */
export function groupsOfUser(node: PdNode, call: ServerCall): readonly string[] {
  const user = userOf(node, call);
  return (user?.groups ?? []).filter((group) => grantObstacle(node.log.state, user, group) === undefined).toSorted();
}

/** @throws RpcError */
export function requireGroup(node: PdNode, call: ServerCall, group: string): void {
  const obstacle = call.role === 'user' ? grantObstacle(node.log.state, userOf(node, call), group) : undefined;
  if (obstacle !== undefined) {
    denyUser(call, `the task group ${shown(group)}: ${obstacle.reason}`);
  }
}

/** A group holds the pin that has its name. @throws RpcError */
export function requirePin(node: PdNode, call: ServerCall, stream: string, holder: string): void {
  requireGroup(node, call, holder);
  if (call.role === 'user' && node.log.state.taskGroups.groups.get(holder)?.head.stream !== stream) {
    denyUser(call, `pin the stream ${shown(stream)} for the task group ${holder}`);
  }
}

/**
 * Answers a user's request for documents with the streams of its groups. The pins of other consumers are left out.
 * @param name is empty for all streams
 * @throws RpcError
 */
export function streamsOfUser(node: PdNode, call: ServerCall, kind: string, name: string): readonly Stream[] {
  if (kind.toLowerCase() !== 'stream') {
    deny(call, denialOf('user', 'read', 'ListDocuments', call.caller?.name) as string);
  }
  const { taskGroups, streams } = node.log.state;
  const groups = groupsOfUser(node, call);
  const own = new Set(groups.map((group) => taskGroups.groups.get(group)?.head.stream));
  const found = streams.all.filter((stream) => own.has(stream.name) && (name === '' || stream.name === name));
  if (name !== '' && found.length === 0) {
    denyUser(call, `the stream ${shown(name)}: none of its task groups reads that stream`);
  }
  return found.map((stream) => ({ ...stream, pins: stream.pins.filter(({ holder }) => groups.includes(holder)) }));
}
