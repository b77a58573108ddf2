/** Planted defects that omit what must be undone or checked again after a call has waited, or was sent again. */

const RESENDS = 'test/property/call-resends.test.ts';
const WAITS = 'test/property/call-waits.test.ts';
const PD_WAITS = 'test/property/pd-call-waits.test.ts';
const CUT_OFF = 'test/scenario/cut-off.test.ts';

const LIST = [
  {
    name: 'resent-write-has-no-deadline',
    test: RESENDS,
    file: 'src/client/core/request-router.ts',
    find: 'this.#deadlines.add(call, this.#env.clock.monoMs());\n          this.#retryNow',
    replace: 'this.#retryNow',
  },
  {
    name: 'resend-tells-a-new-deadline',
    test: RESENDS,
    file: 'src/client/core/wire.ts',
    find: 'Math.floor(call.dueMs - nowMs)',
    replace: 'Math.floor(call.timeoutMs)',
  },
  {
    name: 'queued-call-outlives-its-deadline',
    test: WAITS,
    file: 'src/server/service/call-runner.ts',
    find: 'if (call.isOverdue) {',
    replace: 'if (false) {',
  },
  {
    name: 'queued-call-outlives-its-right',
    test: WAITS,
    file: 'src/server/callers/client.ts',
    find: 'this.caller?.isEvicted === true',
    replace: 'false',
  },
  {
    name: 'queued-call-outlives-its-client',
    test: WAITS,
    file: 'src/server/callers/client.ts',
    find: "return 'the client has disconnected';",
    replace: '',
  },
  {
    name: 'watch-outlives-its-right',
    test: WAITS,
    file: 'src/server/service/changes-read.ts',
    find: 'call.client.stopReason',
    replace: 'undefined',
  },
  {
    name: 'watch-outlives-its-client',
    test: WAITS,
    file: 'src/server/service/changes-read.ts',
    find: 'onGone(endEarly)',
    replace: 'onGone(() => {})',
  },
  {
    name: 'lock-wait-outlives-its-client',
    test: WAITS,
    file: 'src/server/service/lock-call.ts',
    find: 'client: call.client,',
    replace: '',
  },
  {
    name: 'late-reply-stays-charged',
    test: WAITS,
    file: 'src/server/service/batch-stream.ts',
    find: 'ticket?.close();\n      return;',
    replace: 'return;',
  },
  {
    name: 'late-unary-reply-stays-charged',
    test: WAITS,
    file: 'src/server/service/call-service.ts',
    find: 'if (ticket.client.isGone) {',
    replace: 'if (false) {',
  },
  {
    name: 'blocked-replies-stay-charged',
    test: WAITS,
    file: 'src/server/service/batch-stream.ts',
    find: 'this.#tickets.splice(0).forEach((ticket) => ticket?.close());',
    replace: '',
  },
  {
    name: 'unsent-reply-stays-charged',
    test: WAITS,
    file: 'src/server/service/stream-client.ts',
    find: 'this.noteDrained();',
    replace: '',
  },
  {
    name: 'scan-stream-stays-charged',
    test: WAITS,
    file: 'src/server/callers/callers.ts',
    find: 'client.onGone(() => count(-1));',
    replace: '',
  },
  {
    name: 'search-for-pd-outlives-the-deadline',
    test: RESENDS,
    file: 'src/client/core/pd-client.ts',
    find: 'withinTime(clock, leftMs, [signal], () => this.#findLeader())',
    replace: 'this.#findLeader()',
  },
  {
    name: 'pd-change-outlives-its-client',
    test: PD_WAITS,
    file: 'src/server/pd/waiting-call.ts',
    find: 'if (isClosed) {',
    replace: 'if (false) {',
  },
  {
    name: 'pd-change-is-unchecked-after-a-probe',
    test: PD_WAITS,
    file: 'src/server/pd/context.ts',
    find: 'requireCaller();',
    replace: '',
  },
  {
    name: 'pd-change-is-unchecked-after-its-queue',
    test: 'test/property/pd-held-calls.test.ts',
    file: 'src/pd/change-queue.ts',
    find: 'requireCaller?.();',
    replace: '',
  },
  {
    name: 'read-waits-for-a-lost-leader',
    test: CUT_OFF,
    file: 'src/region/read/read.ts',
    find: 'if (isStranded(replica, read, leaseNowMs))',
    replace: 'if (false)',
  },
  {
    name: 'write-waits-for-unheard-peers',
    test: CUT_OFF,
    file: 'src/region/proposals.ts',
    find: 'replica.ctx.liveness.hearsNoPeer || ',
    replace: '',
  },
];

export const CALL_DEFECTS = LIST.map((defect) => ({ ...defect, room: 'calls', profile: 'full' }));
