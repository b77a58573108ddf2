/** Planted defects of deputies, and of their hand-overs; see `sim-defects.js`. */

const FOLLOW = 'src/region/deputy/follow.ts';
const HANDOVER = 'src/region/deputy/handover.ts';
const LEAD = 'src/region/deputy/lead.ts';
const READS = 'src/region/deputy/reads.ts';

/** For what needs an exact moment. */
const SCRIPTS = 'test/scenario/deputies.test.ts';

const LIST = [
  { name: 'deputy-commits-alone', file: LEAD, find: 'return surplus > 0;', replace: 'return surplus >= -1;' },
  {
    name: 'deputy-acknowledges-early',
    file: FOLLOW,
    find: 'message.index = deputy.stored;',
    replace: 'message.index = deputy.last;',
  },
  { name: 'deputy-takes-any-index', file: FOLLOW, find: 'message?.index !== last ||', replace: '!message ||' },
  {
    name: 'deputy-ignores-the-epoch',
    test: SCRIPTS,
    file: LEAD,
    find: 'isAddressed(deputy, header, now) && ops.length > 0 && checkOpsInRegion(ops, deputy.region) === undefined',
    replace: 'true',
  },
  { name: 'deputy-reads-past-its-writes', file: READS, find: 'if (index === 0) {', replace: 'if (true) {' },
  {
    name: 'deputy-reads-past-its-late-log',
    test: 'test/scenario/read-order.test.ts',
    file: READS,
    find: 'lastUnexecuted(deputy, request), ',
    replace: '',
  },
  {
    name: 'deputy-reads-without-lease',
    test: SCRIPTS,
    file: READS,
    find: 'deputy.lease.isValid(leaseNowMs) &&',
    replace: '',
  },
  {
    name: 'deputy-takes-no-unwritten-data',
    file: HANDOVER,
    find: 'unwritten.forEach((each) => writes.takeOver(each));',
    replace: '',
  },
  {
    name: 'deputy-leaves-no-unwritten-data',
    file: 'src/region/apply-fsm.ts',
    find: 'writes.forEach((each) => pending.writes.takeOver(each));',
    replace: '',
  },
  {
    name: 'deputy-calls-unstored-entries-stable',
    file: HANDOVER,
    find: 'tail.filter(({ index }) => index > stored)',
    replace: '[]',
  },
  {
    name: 'deputy-forgets-the-promise',
    test: SCRIPTS,
    file: 'src/raft/stretch.ts',
    find: 'r.electionElapsed = last > before ? 0 : r.electionElapsed;',
    replace: '',
  },
  {
    name: 'deputy-outlives-its-quorum',
    test: SCRIPTS,
    file: 'src/region/deputy/timers.ts',
    find: 'const isAnswered = !leads || matchedByAll(deputy) >= deputy.awaited;',
    replace: 'const isAnswered = true;',
  },
];

export const DEPUTY_DEFECTS = LIST.map((defect) => ({ room: 'deputies', profile: 'deputies', ...defect }));
