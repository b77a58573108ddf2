/** Planted defects of task groups; see `sim-defects.js`. */

const CLAIMS = 'src/taskgroup/protocol/claims.ts';
const READER = 'src/taskgroup/run/reader.ts';
const SHARING = 'src/taskgroup/protocol/sharing.ts';
const TASK = 'src/taskgroup/protocol/task.ts';

const LIST = [
  { name: 'claim-ignores-its-number', file: CLAIMS, find: 'record.claimSeq !== claimSeq - 1 || ', replace: '' },
  { name: 'claim-ignores-the-fence', file: CLAIMS, find: ' || record.generation > generation', replace: '' },
  {
    name: 'repeated-claim-is-refused',
    file: CLAIMS,
    find: 'record === undefined || holds(record, claim)',
    replace: 'record === undefined',
  },
  {
    name: 'anybody-stores-positions',
    file: CLAIMS,
    find: 'record !== undefined && holds(record, claim)',
    replace: 'record !== undefined',
  },
  { name: 'leader-fences-survivors', file: CLAIMS, find: '!census.members.includes(record.owner)', replace: 'true' },
  {
    name: 'offers-to-the-dead-stay',
    file: CLAIMS,
    find: ' || census.offered.get(token) === record.claimSeq',
    replace: '',
  },
  {
    name: 'one-parent-is-enough',
    file: CLAIMS,
    find: 'parents.every((parent)',
    replace: 'parents.length === 0 || parents.some((parent)',
  },
  { name: 'removed-after-one-child', file: CLAIMS, find: 'children.every(', replace: 'children.some(' },
  {
    name: 'repeated-finish-forgets-children',
    file: CLAIMS,
    find: 'records.get(child)?.namedBy === token',
    replace: 'false',
  },
  { name: 'children-shared-in-a-rebalance', file: SHARING, find: "task.phase === 'ACTIVE' && ", replace: '' },
  { name: 'handover-outlasts-a-rebalance', file: TASK, find: '  turn.task.promised.clear();\n', replace: '' },
  {
    name: 'lost-state-is-not-resent',
    file: TASK,
    find: 'const RESEND_MS = 30_000;',
    replace: 'const RESEND_MS = Infinity;',
  },
  { name: 'surplus-is-kept', file: TASK, find: '      shareSurplus(turn);\n', replace: '' },
  {
    name: 'leader-awaits-no-answers',
    file: 'src/taskgroup/protocol/leader.ts',
    find: ' && silentMembers(task, leadership).length === 0',
    replace: '',
  },
  {
    name: 'zombies-deliver',
    file: 'src/taskgroup/run/lease.ts',
    find: 'while (!this.isValid)',
    replace: 'while (false)',
  },
  {
    name: 'position-ahead-of-the-sink',
    file: READER,
    find: 'await this.#deliver(changes);',
    replace: 'this.#deliver(changes).catch(() => {});',
  },
  {
    name: 'page-delivered-backwards',
    file: READER,
    find: 'await this.#deliver(changes);',
    replace: 'await this.#deliver(changes.toReversed());',
  },
  {
    name: 'states-of-others-are-emptied',
    file: 'src/taskgroup/protocol/announce.ts',
    find: '[...states.values()]',
    replace: '[...states.values()].map((one) => (one.taskID === task.taskID ? one : { ...one, data: {} }))',
  },
];

export const GROUP_DEFECTS = LIST.map((defect) => ({ room: 'taskgroup', profile: 'group', ...defect }));
