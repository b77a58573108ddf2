/** `braid ctl pd member …`: the members of the placement service itself. */
import type { Command, Option } from 'commander';
import type { AdminClient } from '../../client/admin/admin.ts';
import type { PlacementMember } from '../../client/admin/admin-wire.ts';
import { DeadlineExceededError } from '../../client/core/errors.ts';
import { LEADER_PRIORITY_MAX } from '../../meta/leader-priority.ts';
import { type App, addCommand } from '../command.ts';
import { type ExpectVersionFlag, expectedVersion, expectVersionFlag, flag, reasonFlag } from '../common-options.ts';
import { confirmByName } from '../confirm.ts';
import { UsageError } from '../failure.ts';
import type { ListShape } from '../output/printer.ts';
import type { Session } from '../session.ts';

const POLL_MS = 200;

const stateOf = (member: PlacementMember): string => {
  if (member.isLeader) {
    return 'leader';
  }
  if (!member.isAnswering) {
    return 'silent';
  }
  return member.isVoter ? 'follower' : 'joining';
};

const memberObject = (member: PlacementMember): Record<string, unknown> => ({ ...member, state: stateOf(member) });

const MEMBER_SHAPE: ListShape<PlacementMember> = {
  kind: 'PlacementMemberList',
  columns: [
    { head: 'name', cell: (member) => member.name },
    { head: 'id', cell: (member) => member.id, align: 'right' },
    { head: 'url', cell: (member) => member.clientUrls.join(',') },
    { head: 'state', cell: stateOf },
    { head: 'voter', cell: (member) => (member.isVoter ? 'yes' : 'no') },
    { head: 'lag', cell: (member) => member.lag, align: 'right' },
    { head: 'priority', cell: (member) => member.leaderPriority, align: 'right' },
  ],
  toObject: memberObject,
  name: (member) => member.name,
};

const expectMembership = (): Option => expectVersionFlag('the membership (see "braid ctl pd member list")');

interface RemoveFlags extends ExpectVersionFlag {
  readonly dryRun?: true;
  readonly yes?: true;
}

export function memberCommands(ctl: Command, app: App): void {
  const member = ctl
    .command('pd')
    .summary('Manage the members of PD and their leadership')
    .description('Manage PD, the placement driver.')
    .command('member')
    .summary('List and remove PD members, and choose their leader')
    .description('Manage the members of PD. One member is the leader.');
  addCommand<object>(member, app, {
    usage: 'list',
    isList: true,
    summary: 'List the PD members with their roles and lag',
    examples: ['braid ctl pd member list', 'braid ctl pd member list -o json'],
    task: () => 'list the PD members',
    run: async (session) => {
      const admin = await session.admin();
      const { members, version } = await admin.placementMembership(session.limits());
      await session.printer.list(MEMBER_SHAPE, members, { version });
      await session.printer.note(`membership version ${version}`);
    },
  });
  addCommand<RemoveFlags>(member, app, {
    usage: 'remove <member>',
    summary: 'Remove a PD member permanently',
    details:
      'Remove a member that lost its data before it rejoins. The request is refused for the leader, or if too few reachable members would be left.',
    arguments: { member: 'name or id' },
    examples: ['braid ctl pd member remove pd3', 'braid ctl pd member remove pd3 --yes'],
    options: [
      flag('--dry-run', 'show what would happen without changing anything'),
      flag('--yes', 'do not ask for confirmation'),
      reasonFlag(),
      expectMembership(),
    ],
    task: ([which]) => `remove the PD member ${which}`,
    run: async (session, [which], options) => {
      const admin = await session.admin();
      const expected = expectedVersion(options);
      const planned = await admin.removePlacementMember(which as string, {
        ...session.limits(),
        ...expected,
        dryRun: true,
      });
      if (options.dryRun === true) {
        await session.printer.note(`dry run: ${planned.name} would be removed`);
        return show(session, planned);
      }
      await confirmByName(
        session,
        `The PD member ${planned.name} will be removed; it can rejoin only with an empty directory.`,
        planned.name,
        options.yes,
      );
      const limits = { ...session.limits(), ...expected };
      return show(session, await admin.removePlacementMember(String(planned.id), limits));
    },
  });
  addCommand<ExpectVersionFlag>(member, app, {
    usage: 'transfer-leader [member]',
    summary: 'Transfer PD leadership to another member',
    details:
      'Without a name, PD chooses an up-to-date member, by priority. The command returns when that member is the leader. Leadership later returns to a member with a higher priority.',
    arguments: { member: 'name or id' },
    examples: ['braid ctl pd member transfer-leader', 'braid ctl pd member transfer-leader pd2'],
    options: [reasonFlag(), expectMembership()],
    task: ([which]) => (which === undefined ? 'transfer PD leadership' : `transfer PD leadership to ${which}`),
    run: async (session, [which], options) => {
      const admin = await session.admin();
      const target = await admin.transferPlacementLeader(which, { ...session.limits(), ...expectedVersion(options) });
      return show(session, target.isLeader ? target : await untilLeader(session, admin, target));
    },
  });
  addCommand<ExpectVersionFlag>(member, app, {
    usage: 'set-priority <member> <priority>',
    summary: 'Set the leader priority of a PD member',
    details:
      'Leadership moves to the member with the highest priority once that member has been healthy for 10 seconds, or for longer if it has lost the leadership before.',
    arguments: { member: 'name or id', priority: `from 0, the default, to ${LEADER_PRIORITY_MAX}` },
    examples: ['braid ctl pd member set-priority pd1 10', 'braid ctl pd member set-priority pd1 0'],
    options: [reasonFlag(), expectMembership()],
    task: ([which]) => `set the leader priority of ${which}`,
    run: async (session, [which, text = ''], options) => {
      if (!/^\d+$/.test(text) || Number(text) > LEADER_PRIORITY_MAX) {
        throw new UsageError(
          `${JSON.stringify(text)} is not a priority`,
          `give an integer from 0 to ${LEADER_PRIORITY_MAX}`,
        );
      }
      const admin = await session.admin();
      const limits = { ...session.limits(), ...expectedVersion(options) };
      return show(session, await admin.setPlacementLeaderPriority(which as string, Number(text), limits));
    },
  });
}

async function show(session: Session, member: PlacementMember): Promise<void> {
  await session.printer.single({
    document: { kind: 'PlacementMember', ...memberObject(member) },
    name: member.name,
    fields: [
      { name: 'name', value: member.name },
      { name: 'id', value: String(member.id) },
      { name: 'url', value: member.clientUrls.join(', ') },
      { name: 'state', value: stateOf(member) },
      { name: 'priority', value: String(member.leaderPriority) },
    ],
  });
}

/** @throws DeadlineExceededError when the handover came to nothing in time; it may still happen */
async function untilLeader(session: Session, admin: AdminClient, target: PlacementMember): Promise<PlacementMember> {
  for (;;) {
    const members = await admin.placementMembers(session.limits());
    const now = members.find((member) => member.id === target.id);
    if (now?.isLeader === true) {
      return now;
    }
    if (session.leftMs <= POLL_MS) {
      throw new DeadlineExceededError(`${target.name} did not become the leader in time`, {
        hint: 'check the current leader: braid ctl pd member list',
      });
    }
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
}
