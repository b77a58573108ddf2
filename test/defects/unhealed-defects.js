/** Planted defects that need a store that never returns. The profile `unhealed` finds them. */
const defect = (name, ...edits) => ({
  name,
  room: 'placement',
  profile: 'unhealed',
  edits: edits.map(([file, find, replace]) => ({ file: `src/${file}.ts`, find, replace })),
});

export const UNHEALED_DEFECTS = [
  defect('leader-trusts-old-answers', [
    'region/membership/quorum-check',
    'node.hasAnswered(id, poll.round)',
    'id === node.id || replica.contacts.silentMs(id, nowMs) <= 2000',
  ]),
  defect('surplus-ignores-silence', [
    'pd/schedule/checker/checkers',
    'isSpare(peer) && isSilent(info, peer, context)',
    'false',
  ]),
  defect('surplus-is-removed-before-stores-report', [
    'pd/schedule/checker/checkers',
    'checkVotersKnown(info, context)',
    'undefined',
  ]),
  defect('rules-keep-dead-replicas', [
    'pd/schedule/checker/rule-checker',
    '(peer) => removalPriority(info, peer, context));',
    '() => 0);',
  ]),
  defect('sent-merge-waits-for-a-dead-store', ['pd/schedule/operator/controller', 'unhealthy !== undefined', 'false']),
];
