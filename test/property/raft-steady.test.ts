/**
 * Gives the same inputs to two copies of one member. One is a plain `RawNode`. The other uses `SteadyState` whenever it may,
 * and hands over to its `RawNode` for every other input. Their messages, commit index and state must be the same.
 */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import {
  EntryType,
  LOCAL_APPEND_THREAD,
  LOCAL_APPLY_THREAD,
  MemoryStorage,
  type Message,
  MsgType,
  newMessage,
  RawNode,
  UNLIMITED,
} from '../../src/raft/index.ts';
import { runsOf } from '../support/replay.ts';
import { SteadyOwner } from './raft-steady-owner.ts';

const SELF = 1;
const LEADER = 2;
const ignore = () => {};

interface Group {
  readonly voters: number;
  readonly learners: number;
}

const idsFrom = (first: number, count: number) => Array.from({ length: count }, (_, i) => first + i);

class Member {
  readonly raw: RawNode;
  readonly #storage = new MemoryStorage();
  /** Writes that are not durable yet. Those of the steady state know their owner. */
  readonly #writes: { entries: Message['entries']; responses: readonly Message[]; owner?: SteadyOwner }[] = [];
  #owner: SteadyOwner | undefined;
  sent: Message[] = [];
  mayUseSteadyState = false;
  steadyInputs = 0;

  constructor({ voters, learners }: Group) {
    const confState = {
      voters: idsFrom(1, voters),
      learners: idsFrom(voters + 1, learners),
      votersOutgoing: [],
      learnersNext: [],
      autoLeave: false,
    };
    this.#storage.applySnapshot({ data: new Uint8Array(), metadata: { index: 5, term: 1, confState } });
    this.#storage.setHardState({ term: 1, vote: 0, commit: 5 });
    this.raw = new RawNode({
      id: SELF,
      storage: this.#storage,
      applied: 5,
      electionTick: 10,
      heartbeatTick: 1,
      random: () => 0,
      logger: { debugEnabled: false, infoEnabled: false, debug: ignore, info: ignore, warn: ignore, error: ignore },
      asyncStorageWrites: true,
      preVote: false,
      checkQuorum: false,
      keepsLeasePromises: true,
      stepDownOnRemoval: true,
      maxSizePerMsg: UNLIMITED,
      maxInflightMsgs: 256,
      maxInflightBytes: 0,
      maxUncommittedBytes: 0,
      maxCommittedSizePerReady: UNLIMITED,
      disableProposalForwarding: true,
      disableConfChangeValidation: false,
      reportCommit: true,
      commitByVote: true,
      skipBcastCommit: false,
      voteGraceTicks: 0,
    });
  }

  get committed() {
    return (this.#owner?.state ?? this.raw).committed;
  }

  /** As in the product, the steady state begins only with an append. */
  #candidate() {
    const canBegin = this.mayUseSteadyState && this.#writes.length === 0 && this.raw.isSteady;
    return this.#owner ?? (canBegin ? new SteadyOwner(this.raw) : undefined);
  }

  propose(data: Uint8Array) {
    const owner = this.#candidate();
    if (owner?.state.isLeader === true) {
      const { entries, messages } = owner.propose(data);
      this.sent.push(...messages);
      this.#continueWith(owner, entries);
    } else {
      this.run((raw) => raw.proposeQuietly(data));
    }
  }

  step(message: Message) {
    const owner = message.type === MsgType.App ? this.#candidate() : this.#owner;
    if (owner?.accepts(message) === true) {
      this.#continueWith(owner, owner.step(message));
    } else {
      this.run((raw) => raw.step(message));
    }
  }

  #continueWith(owner: SteadyOwner, entries: Message['entries']) {
    this.#owner = owner;
    this.steadyInputs++;
    if (entries.length > 0) {
      this.#writes.push({ entries, responses: [], owner });
    }
    owner.takeExecutable();
    owner.applied = owner.executed;
  }

  /** Makes every write durable. */
  syncDisk() {
    for (let write = this.#writes.shift(); write !== undefined; write = this.#writes.shift()) {
      this.#storage.append(write.entries);
      if (write.owner !== undefined && write.owner === this.#owner) {
        this.sent.push(...write.owner.onStored(write.entries.at(-1)!.index));
        this.#continueWith(write.owner, []);
      }
      for (const response of write.responses) {
        if (response.to === SELF) {
          this.run((raw) => raw.step(response));
        } else {
          this.sent.push(response);
        }
      }
    }
  }

  /** Hands over, gives an input to the full state machine, and processes its Readies. */
  run(input: (raw: RawNode) => unknown) {
    const { raw } = this;
    if (this.#owner !== undefined) {
      this.#owner.sync();
      this.#owner = undefined;
      const unfinished = this.#writes.at(-1);
      if (unfinished !== undefined) {
        unfinished.responses = raw.whenStored();
      }
    }
    input(raw);
    for (let i = 0; i < 100 && raw.hasReady(); i++) {
      for (const message of raw.ready().messages) {
        if (message.to === LOCAL_APPLY_THREAD) {
          message.responses.forEach((response) => raw.step(response));
        } else if (message.to !== LOCAL_APPEND_THREAD) {
          this.sent.push(message);
        } else if (message.responses.length > 0) {
          this.#writes.push({ entries: message.entries, responses: message.responses });
        }
      }
    }
  }
}

const messageOf = (type: MsgType, from: number, term: number, fields: Partial<Message>): Message =>
  Object.assign(newMessage(type, SELF, from, term), fields);

/**
 * The full state machine acknowledges each App, and the steady state each disk write, so only the highest acknowledgement
 * is compared. The applied index in it is a hint that depends on when the message was built.
 */
function takeSent(member: Member) {
  const isAck = (m: Message) => m.type === MsgType.AppResp && !m.reject;
  const sent = member.sent.splice(0);
  return {
    acknowledged: Math.max(0, ...sent.filter(isAck).map(({ index }) => index)),
    others: sent.filter((m) => !isAck(m)).map((m) => ({ ...m, reportedCommit: 0 })),
  };
}

function stateOf(member: Member) {
  member.run(ignore);
  const { raw } = member;
  const log = raw.slice(raw.firstIndex, raw.lastIndex + 1, UNLIMITED);
  return {
    ...raw.status(),
    log,
    stable: raw.stableIndex,
    electionElapsed: raw.internals.electionElapsed,
    promiseTicks: raw.promiseTicks,
  };
}

type Input = (member: Member) => void;

/** @returns how many inputs the steady state handled */
function compare(group: Group, start: Input, inputs: readonly ((reference: RawNode) => Input | 'hand-over')[]) {
  const [full, steady] = [new Member(group), new Member(group)];
  start(full);
  start(steady);
  steady.mayUseSteadyState = true;
  for (const inputFor of [...inputs, () => (member: Member) => member.syncDisk(), () => 'hand-over' as const]) {
    const input = inputFor(full.raw);
    if (input === 'hand-over') {
      expect(stateOf(steady)).toEqual(stateOf(full));
    } else {
      input(full);
      input(steady);
    }
    expect(steady.committed).toBe(full.committed);
    expect(takeSent(steady)).toEqual(takeSent(full));
  }
  return steady.steadyInputs;
}

/** Mostly zero, so that most messages are regular, and the others are wrong in one field. */
const deviation = fc.oneof({ weight: 12, arbitrary: fc.constant(0) }, { weight: 1, arbitrary: fc.constantFrom(-1, 1) });
const payload = fc.uint8Array({ minLength: 1, maxLength: 4 });
const common = [
  { weight: 5, arbitrary: fc.constant(() => (member: Member) => member.syncDisk()) },
  { weight: 1, arbitrary: fc.constant(() => 'hand-over' as const) },
  { weight: 1, arbitrary: fc.constant(() => (member: Member) => member.run((raw) => raw.tick())) },
];
const RUNS = runsOf(500);

test('a leader in the steady state behaves like the full state machine', async () => {
  const proposal = payload.map((data) => () => (member: Member) => member.propose(data));
  const acknowledgement = fc
    .record({ from: fc.integer({ min: 2, max: 7 }), lag: fc.nat(2), term: deviation, reject: deviation })
    .map(({ from, lag, term, reject }) => (reference: RawNode) => {
      const index = reference.lastIndex - lag;
      const fields = { index, reject: reject > 0, rejectHint: index - 1, reportedCommit: reference.applied };
      const messageTerm = reference.term + term;
      return (member: Member) => member.step(messageOf(MsgType.AppResp, from, messageTerm, fields));
    });
  const input = fc.oneof({ weight: 6, arbitrary: proposal }, { weight: 14, arbitrary: acknowledgement }, ...common);
  const groups = fc.record({ voters: fc.integer({ min: 1, max: 5 }), learners: fc.nat(2) });
  let steadyInputs = 0;
  await fc.assert(
    fc.property(groups, fc.array(input, { maxLength: 40, size: 'max' }), (group, inputs) => {
      const others = idsFrom(2, group.voters + group.learners - 1);
      const elect: Input = (member) => {
        member.run((raw) => raw.campaign());
        member.syncDisk();
        others.forEach((id) => member.step(messageOf(MsgType.VoteResp, id, 2, {})));
        others.forEach((id) => member.step(messageOf(MsgType.AppResp, id, 2, { index: 6 })));
        member.syncDisk();
      };
      steadyInputs += compare(group, elect, inputs);
    }),
    { numRuns: RUNS },
  );
  expect(steadyInputs).toBeGreaterThan(2 * RUNS);
});

test('a follower in the steady state behaves like the full state machine', async () => {
  const app = (term: number, index: number, logTerm: number, payloads: Uint8Array[], commit: number) => {
    const entries = payloads.map((data, i) => ({ type: EntryType.Normal, term, index: index + 1 + i, data }));
    return messageOf(MsgType.App, LEADER, term, { index, logTerm, entries, commit });
  };
  const append = fc
    .record({
      payloads: fc.array(payload, { maxLength: 3 }),
      commit: fc.integer({ min: -2, max: 5 }),
      index: deviation,
      term: deviation,
      logTerm: deviation,
    })
    .map((drawn) => (reference: RawNode) => {
      const { lastIndex } = reference;
      // A new term begins at the end of the log, because a real leader never overwrites a committed entry.
      const isLogOfThisTerm = reference.termAt(lastIndex) === reference.term;
      const index = lastIndex + (drawn.term === 0 && isLogOfThisTerm ? drawn.index : 0);
      const logTerm = reference.termAt(Math.min(index, lastIndex)) - Math.abs(drawn.logTerm);
      const term = reference.term + drawn.term;
      return (member: Member) => member.step(app(term, index, logTerm, drawn.payloads, lastIndex + drawn.commit));
    });
  const input = fc.oneof({ weight: 10, arbitrary: append }, ...common);
  const follow: Input = (member) => {
    member.step(app(2, 5, 1, [Uint8Array.of(1)], 5));
    member.syncDisk();
  };
  let steadyInputs = 0;
  await fc.assert(
    fc.property(fc.array(input, { maxLength: 40, size: 'max' }), (inputs) => {
      steadyInputs += compare({ voters: 3, learners: 0 }, follow, inputs);
    }),
    { numRuns: RUNS },
  );
  expect(steadyInputs).toBeGreaterThan(2 * RUNS);
});
