/** How replicas of an offline store look: as rows of a list, and one of them with everything. */
import { formatBytes, formatNumberOf } from '../../base/units.ts';
import { revisionMs, NO_REVISION } from '../../meta/revision.ts';
import { formatEpoch, formatRegion, type Peer, type Region } from '../../meta/region.ts';
import type { Field, Single } from '../output/printer.ts';
import type { Column } from '../output/table.ts';
import { type KeyFormat, boundsObject, formatEnd, formatStart } from '../text-form.ts';
import { commitOf, lastPosition, type RegionFacts } from '../../storage/store-content.ts';

const ROLE_MARKS: Readonly<Record<Peer['role'], string>> = {
  voter: '',
  learner: ' learner',
  'incoming-voter': ' incoming',
  'demoting-voter': ' demoting',
};

const peersText = (region: Region | undefined): string =>
  region === undefined ? '' : region.peers.map((peer) => `${peer.storeId}${ROLE_MARKS[peer.role]}`).join(',');

export const regionObject = (region: Region, format: KeyFormat): Readonly<Record<string, unknown>> => ({
  id: region.id,
  ...boundsObject(region.range, format),
  epoch: region.epoch,
  peers: region.peers,
});

export function factsObject(facts: RegionFacts, format: KeyFormat): Readonly<Record<string, unknown>> {
  const { local, raft, apply, log } = facts;
  return {
    id: facts.id,
    state: facts.state,
    ...(local === undefined ? {} : { ...boundsObject(local.region.range, format), epoch: local.region.epoch }),
    peers: local?.region.peers ?? [],
    appliedIndex: apply?.appliedIndex,
    appliedTerm: apply?.appliedTerm,
    commitIndex: commitOf(facts),
    lastIndex: lastPosition(facts).index,
    lastTerm: lastPosition(facts).term,
    truncatedIndex: apply?.truncatedIndex,
    truncatedTerm: apply?.truncatedTerm,
    maxRevision: String(apply?.maxRevision ?? 0n),
    hardState:
      raft === undefined ? null : { peerId: raft.peerId, term: raft.term, vote: raft.vote, commit: raft.commit },
    log: { entries: log.count, sizeBytes: log.bytes, firstIndex: log.firstIndex, lastIndex: log.lastIndex },
    mergeState:
      local?.mergeState === undefined
        ? null
        : {
            minIndex: local.mergeState.minIndex,
            commit: local.mergeState.commit,
            target: regionObject(local.mergeState.target, format),
          },
    fence: facts.fence ?? null,
    stagingId: facts.stagingId ?? null,
    redirects: facts.redirects,
    approximateSizeBytes: facts.approximateBytes,
    problems: facts.bad,
  };
}

export const regionColumns = (format: KeyFormat): readonly Column<RegionFacts>[] => [
  { head: 'id', cell: ({ id }) => id, align: 'right' },
  { head: 'state', cell: ({ state, fence }) => (fence === undefined ? state : `${state} fenced`) },
  { head: 'start', cell: ({ local }) => (local === undefined ? '' : formatStart(local.region.range.start, format)) },
  { head: 'end', cell: ({ local }) => (local === undefined ? '' : formatEnd(local.region.range.end, format)) },
  { head: 'epoch', cell: ({ local }) => (local === undefined ? '' : formatEpoch(local.region.epoch)) },
  { head: 'stores', cell: ({ local }) => peersText(local?.region) },
  { head: 'term', cell: ({ raft }) => raft?.term ?? '', align: 'right' },
  { head: 'applied', cell: ({ apply }) => apply?.appliedIndex ?? '', align: 'right' },
  { head: 'commit', cell: commitOf, align: 'right' },
  { head: 'last', cell: (facts) => lastPosition(facts).index, align: 'right' },
  { head: 'last term', cell: (facts) => lastPosition(facts).term, align: 'right', isWide: true },
  { head: 'truncated', cell: ({ apply }) => apply?.truncatedIndex ?? '', align: 'right', isWide: true },
  { head: 'entries', cell: ({ log }) => log.count, align: 'right' },
  { head: 'log size', cell: ({ log }) => formatBytes(log.bytes), align: 'right', isWide: true },
  { head: 'size', cell: ({ approximateBytes }) => formatBytes(approximateBytes), align: 'right' },
  { head: 'redirects', cell: ({ redirects }) => redirects, align: 'right', isWide: true },
];

/** One region with everything its records say. `rows` were counted in its range. */
export function regionSingle(
  facts: RegionFacts,
  rows: { readonly keys: number; readonly bytes: number; readonly locks?: number } | undefined,
  format: KeyFormat,
): Single {
  const { local, raft, apply, log, fence } = facts;
  const merge = local?.mergeState;
  const versioning = local?.region.versioning;
  const revision = apply?.maxRevision ?? NO_REVISION;
  const last = lastPosition(facts);
  const fields: Field[] = [
    { name: 'region', value: facts.id },
    { name: 'state', value: facts.state },
    { name: 'start', value: local && formatStart(local.region.range.start, format) },
    { name: 'end', value: local && formatEnd(local.region.range.end, format) },
    { name: 'epoch', value: local && `${formatEpoch(local.region.epoch)} (members:range)` },
    {
      name: 'peers',
      value: local?.region.peers
        .map((peer) => `${peer.id} on store ${peer.storeId}${ROLE_MARKS[peer.role]}`)
        .join(', '),
    },
    {
      name: 'hard state',
      value:
        raft &&
        `term ${raft.term}, voted for ${raft.vote === 0 ? 'nobody' : `peer ${raft.vote}`}, commit ${raft.commit}`,
    },
    { name: 'own peer', value: raft?.peerId },
    { name: 'applied', value: apply && `${apply.appliedIndex} (term ${apply.appliedTerm})` },
    { name: 'truncated', value: apply && `${apply.truncatedIndex} (term ${apply.truncatedTerm})` },
    {
      name: 'revision',
      value: revision === NO_REVISION ? undefined : `${revision} (${new Date(revisionMs(revision)).toISOString()})`,
    },
    { name: 'commit', value: commitOf(facts) },
    { name: 'last', value: `${last.index} (term ${last.term})` },
    { name: 'log', value: `${formatNumberOf(log.count, 'entry', 'entries')}, ${formatBytes(log.bytes)}` },
    { name: facts.state === 'tombstone' ? 'merged into' : 'merging into', value: merge && formatRegion(merge.target) },
    {
      name: 'merge',
      value: merge && `prepared by entry ${merge.commit}, entries from ${merge.minIndex} on are sent along`,
    },
    {
      name: 'being installed',
      value: facts.stagingId === undefined ? undefined : `staged snapshot ${facts.stagingId}`,
    },
    {
      name: 'fenced',
      value: fence && `${fence.reason} at entry ${fence.index} since ${new Date(fence.wallMs).toISOString()}`,
    },
    {
      name: 'transactions',
      value:
        versioning &&
        `${formatNumberOf(rows?.locks ?? 0, 'lock')}, safe point ${versioning.safePoint}, outcome safe point ${versioning.outcomeSafePoint}`,
    },
    { name: 'redirects', value: facts.redirects },
    { name: 'data', value: rows && `${formatNumberOf(rows.keys, 'row')}, ${formatBytes(rows.bytes)}` },
    ...facts.bad.map(({ what, reason }) => ({ name: 'problem', value: `${what}: ${reason}` })),
  ];
  return { document: { kind: 'OfflineRegion', ...factsObject(facts, format), rows }, name: String(facts.id), fields };
}
