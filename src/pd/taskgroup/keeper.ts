/** The task groups of one leadership: creates and drops them, and has a coordinator for each. */
import type { CheckpointTransaction, GroupDefinition, GroupRef } from '../../meta/task-group.ts';
import type { BusyPartition } from '../cluster/busy-partitions.ts';
import type { Author, EventInput } from '../cluster/events.ts';
import { GroupCoordinator, type GroupHome } from './coordinator.ts';
import { busyPartitionsOf, type ParsedCheckpoints } from './partitions.ts';
import { GroupRefusedError, groupLimit, groupNotFound, requireSameGroup, requireValid } from './refusals.ts';
import type { GroupCommand } from './state.ts';

const told = (author: Author, message: string): EventInput[] => [{ type: 'task-group', message, ...author }];

/** Every method throws GroupRefusedError, and those that change something also what a proposal throws. */
export class TaskGroupKeeper {
  readonly parsed: ParsedCheckpoints = new WeakMap();
  readonly #home: GroupHome;
  readonly #coordinators = new Map<string, GroupCoordinator>();
  #createdMs = 0;

  /** Sessions run from now on, whether or not anybody calls. */
  constructor(home: GroupHome) {
    this.#home = home;
    this.all();
  }

  /** @param nowMs the cluster time, if it is known */
  busyPartitions(nowMs: number = this.wallMs()): BusyPartition[] {
    return this.all().flatMap((group) => busyPartitionsOf(group, nowMs, this.parsed));
  }

  wallMs(): number {
    return Math.floor(this.#home.clock.wallMs());
  }

  /** In the order of their names. */
  all(): readonly GroupCoordinator[] {
    return [...this.#home.state.groups.keys()].toSorted().map((name) => this.named(name));
  }

  named(name: string): GroupCoordinator {
    const createdMs = this.#home.state.groups.get(name)?.head.createdMs;
    if (createdMs === undefined) {
      throw groupNotFound(name);
    }
    let coordinator = this.#coordinators.get(name);
    if (coordinator?.ref.createdMs !== createdMs) {
      coordinator = new GroupCoordinator(this.#home, { name, createdMs });
      this.#coordinators.set(name, coordinator);
    }
    return coordinator;
  }

  of({ name, createdMs }: GroupRef): GroupCoordinator {
    const coordinator = this.named(name);
    if (coordinator.ref.createdMs !== createdMs) {
      throw groupNotFound(name);
    }
    return coordinator;
  }

  /** The group of that name, which is created if there is none. @param config the settings that it has to have */
  async open(
    { name, stream, brokers }: Omit<GroupDefinition, 'createdMs'>,
    author: Author,
    config?: string,
  ): Promise<GroupCoordinator> {
    const change = { type: 'open', stream, brokers, config } as const;
    if (!this.#home.state.groups.has(name)) {
      this.#createdMs = Math.max(this.#createdMs + 1, this.wallMs());
      const command: GroupCommand = { type: 'task-group', group: { name, createdMs: this.#createdMs }, change };
      requireValid(command);
      const result = await this.#home.propose(command, told(author, `group ${name} of stream ${stream} was created`));
      // Any other refusal means that another task was faster.
      if (result.type === 'refused' && result.reason === 'too-many') {
        throw groupLimit();
      }
    }
    const coordinator = this.named(name);
    const { head } = coordinator.group;
    requireSameGroup(head, stream, brokers);
    if (head.config !== (config ?? head.config)) {
      throw new GroupRefusedError(
        'GroupDiffers',
        `group ${name} already exists with other settings`,
        `change them with "braid group set ${name}"`,
      );
    }
    if (head.brokers !== brokers && coordinator.liveMembers.length === 0) {
      await coordinator.change(change);
    }
    return coordinator;
  }

  /** @param id of the task or the member */
  async evict(group: GroupRef, id: string, author: Author): Promise<void> {
    const coordinator = this.of(group);
    const member = coordinator.member(id);
    if (member === undefined) {
      throw new GroupRefusedError(
        'TaskNotFound',
        `group ${group.name} has no task ${id}`,
        `see "braid group describe ${group.name}"`,
      );
    }
    const events = told(author, `task ${member.taskId} was evicted from group ${group.name}`);
    await coordinator.change({ type: 'leave', memberId: member.memberId }, events);
  }

  async configure(
    group: GroupRef,
    { before, config }: { readonly before: string; readonly config: string },
    author: Author,
  ): Promise<void> {
    const events = told(author, `the settings of group ${group.name} are ${config}`);
    await this.of(group).change({ type: 'configure', before, config }, events);
  }

  /** A task that joins meanwhile either finds the new positions or makes the reset fail. */
  async reset(
    group: GroupRef,
    { to, seenVersion, changes }: CheckpointTransaction & { readonly to: string; readonly seenVersion: number },
    author: Author,
  ): Promise<void> {
    const coordinator = this.#idle(group);
    const { joins } = coordinator.group.head;
    const events = told(author, `group ${group.name} was reset to ${to}`);
    await coordinator.change({ type: 'reset', joins, seenVersion, transaction: { changes } }, events);
  }

  async drop(group: GroupRef, author: Author): Promise<void> {
    const coordinator = this.#idle(group);
    await coordinator.change({ type: 'drop' }, told(author, `group ${group.name} was dropped`));
    if (this.#coordinators.get(group.name) === coordinator) {
      this.#coordinators.delete(group.name);
    }
  }

  stop(): void {
    for (const coordinator of this.#coordinators.values()) {
      coordinator.stop();
    }
  }

  #idle(group: GroupRef): GroupCoordinator {
    const coordinator = this.of(group);
    const running = coordinator.liveMembers.map(({ taskId }) => taskId);
    if (running.length > 0) {
      throw new GroupRefusedError(
        'GroupActive',
        `group ${group.name} has running tasks: ${running.join(', ')}`,
        'stop them first; a task that was killed counts until its session has timed out',
      );
    }
    return coordinator;
  }
}
