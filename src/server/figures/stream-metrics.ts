/** Metrics of streams, archives and task groups, from the leader of the placement service. Partitions are counted, never named. */
import { type ArchiveStatus, isOpenHole } from '../../meta/archive.ts';
import { GROUP_PROBLEM_CODES, type GroupSummary } from '../../meta/task-group.ts';
import { livePins, type Stream } from '../../pd/stream/stream.ts';
import { by, type Metrics, only, type Samples } from '../metrics.ts';
import { groupSummaries, lagTimeOf } from '../pd/group-summary.ts';
import type { Leading } from './cluster-metrics.ts';

export function addStreamMetrics(metrics: Metrics, leading: Leading): void {
  const ofStreams = (name: string, help: string, readMs: (stream: Stream, nowMs: number) => number): void =>
    metrics.gauge(name, help, () => {
      const streams = leading()?.node.streams;
      return streams?.all.map((stream) => [{ stream: stream.name }, readMs(stream, streams.nowMs) / 1000]) ?? [];
    });
  ofStreams('braid_stream_retention_max_seconds', 'Maximum retention of changes.', (stream) => stream.retentionMaxMs);
  ofStreams('braid_stream_pinned_seconds', 'Age of the oldest change that a consumer still needs.', (stream, nowMs) =>
    Math.max(0, ...livePins(stream, nowMs).map(({ fromMs }) => nowMs - fromMs)),
  );

  const ofArchives = (name: string, help: string, read: (status: ArchiveStatus) => Samples): void =>
    metrics.gauge(name, help, () => {
      const node = leading()?.node;
      return (
        node?.archives.streams.flatMap(
          (stream): Samples =>
            read(node.archives.statusOf(stream, lagTimeOf(node))).map(([labels, value]) => [
              { stream: stream.name, ...labels },
              value,
            ]),
        ) ?? []
      );
    });
  ofArchives('braid_archive_point_age_seconds', 'Age of the newest restore point.', ({ ageMs }) => only(ageMs / 1000));
  ofArchives(
    'braid_archive_corrupt',
    'Whether the archiver has recently found objects missing or corrupt.',
    ({ damage }) => only(Number(damage !== undefined)),
  );
  ofArchives('braid_archive_holes', 'Spans of time that cannot be restored.', ({ holes }) => {
    const open = holes.filter(isOpenHole).length;
    return by('state', { open, closed: holes.length - open });
  });

  const groups = metrics.shared(() => {
    const node = leading()?.node;
    return node === undefined ? [] : groupSummaries(node);
  });
  const ofGroups = (name: string, help: string, read: (group: GroupSummary) => Samples): void =>
    metrics.gauge(name, help, () =>
      groups().flatMap(
        (group): Samples =>
          read(group).map(([labels, value]) => [{ group: group.name, stream: group.stream, ...labels }, value]),
      ),
    );
  ofGroups('braid_group_lag_seconds', 'Age of the oldest checkpoint.', ({ lagMs }) => only(lagMs / 1000));
  ofGroups('braid_group_tasks', 'Number of running tasks.', ({ members }) => only(members.length));
  ofGroups('braid_group_generation', 'Increases with each rebalance.', ({ generation }) => only(generation));
  ofGroups(
    'braid_group_partitions',
    'Unfinished partitions, by whether a running task owns them.',
    ({ partitions, unowned }) => by('state', { owned: partitions - unowned, unowned }),
  );
  ofGroups('braid_group_state', '1 for the state that the group is in.', ({ state }) =>
    by('state', { empty: 0, rebalancing: 0, stable: 0, degraded: 0, [state]: 1 }),
  );
  ofGroups('braid_group_problem', '1 for each problem that "braid group list" shows, otherwise 0.', ({ problems }) =>
    GROUP_PROBLEM_CODES.map((code) => {
      const cause = problems.find((problem) => problem.code === code)?.cause;
      return [{ code, cause: cause ?? 'none' }, Number(cause !== undefined)];
    }),
  );
}
