/** How groups, their partitions and their messages are printed. Field names are API. */
import { formatBytes, formatDurationMs } from '../../base/units.ts';
import type { GroupDescription, GroupMessage, GroupSummary } from '../../client/group/groups.ts';
import type { DeliveryFailure } from '../../meta/delivery-failure.ts';
import type { TaskState } from '../../taskgroup/protocol/message.ts';
import { type ListShape, type Single, section, sectionIfAny } from '../output/printer.ts';
import type { Column } from '../output/table.ts';
import { GROUP_NAMES, settingText, wordOf } from './config-flags.ts';

type ColumnsOf<Part extends 'tasks' | 'partitions' | 'offers' | 'problems'> = readonly Column<
  GroupDescription[Part][number]
>[];

const backendOf = (brokers: string): string => brokers || 'embedded';

export const GROUP_SHAPE: ListShape<GroupSummary> = {
  kind: 'GroupList',
  columns: [
    { head: 'name', cell: ({ name }) => name },
    { head: 'stream', cell: ({ stream }) => stream },
    { head: 'backend', cell: ({ brokers }) => backendOf(brokers) },
    { head: 'state', cell: ({ state }) => state },
    { head: 'generation', cell: ({ generation }) => generation, align: 'right' },
    { head: 'tasks', cell: ({ members }) => members.length, align: 'right' },
    { head: 'partitions', cell: ({ partitions }) => partitions, align: 'right' },
    { head: 'unowned', cell: ({ unowned }) => unowned, align: 'right' },
    { head: 'lag', cell: ({ lagMs }) => formatDurationMs(lagMs), align: 'right' },
    { head: 'problem', cell: ({ problems }) => problems.map(({ code }) => code).join(',') },
    { head: 'leader', cell: ({ members }) => members[0]?.taskId ?? '', isWide: true },
    { head: 'cause', cell: ({ problems }) => problems.map(({ message }) => message).join('. ') },
  ],
  toObject: ({ members, ...group }) => ({ ...group, tasks: members.length, leader: members[0]?.taskId ?? null }),
  name: ({ name }) => name,
};

const TASK_COLUMNS: ColumnsOf<'tasks'> = [
  { head: 'task', cell: ({ taskID }) => taskID },
  { head: 'member', cell: ({ memberId }) => memberId },
  { head: 'load', cell: ({ load }) => load, align: 'right' },
];

const PARTITION_COLUMNS: ColumnsOf<'partitions'> = [
  { head: 'partition', cell: ({ token }) => token },
  { head: 'state', cell: ({ state }) => state },
  { head: 'owner', cell: ({ owner }) => owner ?? '' },
  { head: 'lag', cell: ({ lagMs }) => formatDurationMs(lagMs), align: 'right' },
  { head: 'weight', cell: ({ weight }) => weight, align: 'right', isWide: true },
  { head: 'watermark', cell: ({ ts }) => ts, isWide: true },
  { head: 'parents', cell: ({ parents }) => parents.join(','), isWide: true },
];

const OFFER_COLUMNS: ColumnsOf<'offers'> = [
  { head: 'partition', cell: ({ token }) => token },
  { head: 'from', cell: ({ from }) => from },
  { head: 'to', cell: ({ to }) => to },
];

const PROBLEM_COLUMNS: ColumnsOf<'problems'> = [
  { head: 'code', cell: ({ code }) => code },
  { head: 'problem', cell: ({ message }) => message },
  { head: 'next step', cell: ({ hint }) => hint },
];

interface FailureRow extends DeliveryFailure {
  readonly partitions: number;
}

const FAILURE_COLUMNS: readonly Column<FailureRow>[] = [
  { head: 'task', cell: ({ taskID }) => taskID },
  { head: 'since', cell: ({ sinceMs }) => new Date(sinceMs).toISOString() },
  { head: 'partitions', cell: ({ partitions }) => partitions, align: 'right' },
  { head: 'key', cell: ({ record }) => record?.key ?? '' },
  { head: 'revision', cell: ({ record }) => record?.revision ?? '' },
  { head: 'size', cell: ({ record }) => (record === undefined ? '' : formatBytes(record.sizeBytes)), align: 'right' },
  { head: 'error', cell: ({ message }) => message },
];

/** A sink that is down fails all partitions of its task, so equal errors share a row. */
function failureRows({ partitions, taskFailure }: GroupDescription): readonly FailureRow[] {
  const rows = new Map<string, FailureRow>();
  const add = (failure: DeliveryFailure | undefined, count: number): void => {
    if (failure !== undefined) {
      const id = JSON.stringify([failure.taskID, failure.message, failure.record]);
      const { sinceMs, partitions: before } = rows.get(id) ?? { ...failure, partitions: 0 };
      rows.set(id, { ...failure, sinceMs: Math.min(sinceMs, failure.sinceMs), partitions: before + count });
    }
  };
  partitions.forEach(({ failure }) => add(failure, 1));
  add(taskFailure, 0);
  return [...rows.values()];
}

export const definitionOf = ({
  name,
  createdMs,
  stream,
  brokers,
  config,
}: GroupSummary | GroupDescription): Single => ({
  document: { kind: 'GroupDefinition', name, createdMs, stream, brokers, config },
  fields: [
    { name: 'name', value: name },
    { name: 'stream', value: stream },
    { name: 'backend', value: backendOf(brokers) },
    ...GROUP_NAMES.flatMap((setting) => {
      const value = config[setting];
      return value === undefined ? [] : { name: wordOf(setting), value: settingText(setting, value) };
    }),
  ],
  name,
});

export const descriptionOf = (group: GroupDescription, isWide: boolean): Single => ({
  document: { kind: 'Group', ...group },
  fields: [
    ...definitionOf(group).fields,
    { name: 'state', value: group.state },
    { name: 'generation', value: group.generation },
    { name: 'epoch', value: group.syncEpoch ?? '' },
    { name: 'leader', value: group.leader ?? '' },
    { name: 'open offers', value: group.offers.length },
    { name: 'recommended tasks', value: group.recommendedTasks },
    { name: 'watermark', value: group.watermark ?? '', isWide: true },
    { name: 'skipped records', value: group.skipped?.count },
    {
      name: 'last skipped',
      value: group.skipped && `${new Date(group.skipped.last.sinceMs).toISOString()} ${group.skipped.last.message}`,
    },
  ],
  sections: [
    sectionIfAny('problems', PROBLEM_COLUMNS, group.problems),
    sectionIfAny('failures', FAILURE_COLUMNS, failureRows(group)),
    section('tasks', TASK_COLUMNS, group.tasks),
    sectionIfAny('offers', OFFER_COLUMNS, group.offers),
    section(
      'partitions',
      PARTITION_COLUMNS.filter((column) => isWide || column.isWide !== true),
      group.partitions.filter(({ state }) => isWide || state !== 'FINISHED'),
    ),
  ],
  name: group.name,
});

export const outcomeOf = (name: string, outcome: string): Single => ({
  document: { kind: 'GroupChange', name, outcome },
  fields: [
    { name: 'group', value: name },
    { name: 'outcome', value: outcome },
  ],
  name,
});

const senderOf = ({ message }: GroupMessage): TaskState | undefined =>
  message.connectorState.find(({ taskID }) => taskID === message.taskID);

/** Padded, because the first rows of a watch set the widths for all. */
export const MESSAGE_SHAPE: ListShape<GroupMessage> = {
  kind: 'GroupMessageList',
  columns: [
    { head: 'offset', cell: ({ offset }) => offset, align: 'right' },
    { head: 'time', cell: ({ message }) => message.messageTimestamp },
    { head: 'type', cell: ({ message }) => (message.type ?? 'IM').padEnd('EPOCH_REFRESH'.length) },
    { head: 'generation', cell: ({ message }) => message.generation ?? '', align: 'right' },
    { head: 'epoch', cell: ({ message }) => (message.syncEpoch?.split('-')[0] ?? '-').padEnd(8) },
    { head: 'task', cell: ({ message }) => message.taskID },
    { head: 'owns', cell: (row) => Object.keys(senderOf(row)?.data ?? {}).length, align: 'right' },
    { head: 'offers', cell: (row) => Object.keys(senderOf(row)?.share ?? {}).length, align: 'right' },
  ],
  toObject: ({ message }) => message,
};
