/** What leaves a member at once, and what waits for the disk. */
import { describe, expect, test } from 'vitest';
import { createMember, drivenSettings, Driver, type Effects } from '../../../src/raft/driver.ts';
import { MemoryStorage, type Message, MsgType } from '../../../src/raft/index.ts';
import type { RawNode } from '../../../src/raft/raw-node.ts';
import { SILENT_LOGGER } from '../../../src/env/log.ts';
import { confState, entry, message, snapshotAt } from './lab.ts';

/** One member of three whose disk is done when the test says so. */
class Owner {
  readonly storage = new MemoryStorage();
  readonly node: RawNode;
  readonly driver: Driver;
  /** What became of everything, in order. */
  readonly events: string[] = [];

  constructor(id = 1) {
    this.storage.applySnapshot(snapshotAt(5, 1, confState([1, 2, 3])));
    const settings = drivenSettings({
      electionTick: 10,
      heartbeatTick: 1,
      random: () => 0,
      maxSizePerMsg: 0,
      maxInflightMsgs: 16,
      maxInflightBytes: 0,
      maxUncommittedBytes: 0,
      maxCommittedSizePerReady: 0,
    });
    this.node = createMember(settings, {
      id,
      storage: this.storage,
      applied: 5,
      log: SILENT_LOGGER,
      voteGraceTicks: 0,
    });
    this.driver = new Driver(id, this.node);
  }

  /** Takes all readies of a round. @returns what to report when their batch is durable */
  round(): number | undefined {
    let number: number | undefined;
    while (this.node.hasReady()) {
      number = this.driver.carryOut(this.node.ready(), undefined, this, EFFECTS) ?? number;
    }
    return number;
  }

  durable(number: number | undefined): void {
    this.driver.persisted(number ?? 0, this, EFFECTS);
  }

  take(): string[] {
    return this.events.splice(0);
  }
}

const nameOf = (type: number): string =>
  Object.entries(MsgType).find(([, value]) => value === type)?.[0] ?? String(type);

const EFFECTS: Effects<Owner, undefined> = {
  promises: ({ storage }) => storage.initialState().hardState,
  send: ({ events }, { type, to, index }: Message) => {
    events.push(`${nameOf(type)} to ${to}${type === MsgType.AppResp ? ` up to ${index}` : ''}`);
  },
  append: ({ events, storage }, _batch, entries, hardState) => {
    storage.append(entries);
    if (hardState !== null) {
      storage.setHardState(hardState);
    }
    events.push(`store ${entries.length}`);
  },
  noteCommit: ({ events }, commit) => {
    events.push(`commit ${commit}`);
  },
  install: ({ events, storage }, _batch, snapshot, _hardState, entries) => {
    storage.applySnapshot(snapshot);
    storage.append(entries);
    events.push(`install ${snapshot.metadata.index} and ${entries.length}`);
  },
  apply: ({ events }, _batch, { entries }) => {
    events.push(`apply ${entries.length}`);
  },
};

const append = (index: number, count: number, commit: number): Message =>
  message(MsgType.App, {
    from: 2,
    to: 1,
    term: 2,
    index,
    logTerm: index === 5 ? 1 : 2,
    commit,
    entries: Array.from({ length: count }, (_, i) => entry(2, index + 1 + i)),
  });

describe('a follower', () => {
  test('acknowledges entries when they are durable', () => {
    const owner = new Owner();
    owner.node.step(append(5, 2, 5));
    const number = owner.round();
    expect(owner.take()).toEqual(['store 2']);
    expect(owner.driver.isWriting).toBe(true);
    owner.durable(number);
    expect(owner.take()).toEqual(['AppResp to 2 up to 7']);
    expect(owner.driver.isIdle).toBe(true);
  });

  test('answers that need no disk wait for those that do', () => {
    const owner = new Owner();
    owner.node.step(append(5, 1, 5));
    const number = owner.round();
    owner.node.step(message(MsgType.Heartbeat, { from: 2, to: 1, term: 2, commit: 5 }));
    expect(owner.round()).toBeUndefined();
    expect(owner.take()).toEqual(['store 1']);
    owner.durable(number);
    expect(owner.take()).toEqual(['AppResp to 2 up to 6', 'HeartbeatResp to 2']);
  });

  test('reports of batches release what they cover and nothing else', () => {
    const owner = new Owner();
    owner.node.step(append(5, 1, 5));
    const first = owner.round();
    owner.node.step(append(6, 1, 5));
    const second = owner.round();
    owner.take();
    owner.durable(first);
    expect(owner.take()).toEqual(['AppResp to 2 up to 6']);
    owner.durable(second);
    expect(owner.take()).toEqual(['AppResp to 2 up to 7']);
  });

  test('stores what came behind a snapshot in the same round, and acknowledges all of it', () => {
    const owner = new Owner();
    const snapshot = snapshotAt(20, 2, confState([1, 2, 3]));
    owner.node.step(message(MsgType.Snap, { from: 2, to: 1, term: 2, snapshot }));
    owner.node.step(append(20, 2, 20));
    const number = owner.round();
    expect(owner.take()).toEqual(['install 20 and 2']);
    expect(owner.driver.persisted(number ?? 0, owner, EFFECTS)).toEqual(snapshot);
    expect(owner.take()).toEqual(['AppResp to 2 up to 20', 'AppResp to 2 up to 22']);
    expect(owner.storage.lastIndex()).toBe(22);
  });
});

test('a candidate asks for votes when its own is durable', () => {
  const owner = new Owner();
  owner.node.campaign();
  owner.durable(owner.round());
  owner.take();
  owner.node.step(message(MsgType.PreVoteResp, { from: 2, to: 1, term: 2 }));
  const number = owner.round();
  expect(owner.take()).toEqual(['store 0']);
  owner.durable(number);
  expect(owner.take()).toEqual(['Vote to 2', 'Vote to 3']);
});

test('whoever waits for a batch hears of it in order; after the end nothing leaves', () => {
  const owner = new Owner();
  owner.node.step(append(5, 1, 5));
  owner.round();
  const number = owner.driver.afterBatch(() => owner.events.push('durable'));
  owner.take();
  owner.durable(number);
  expect(owner.take()).toEqual(['AppResp to 2 up to 6', 'durable']);
  owner.node.step(append(6, 1, 5));
  const late = owner.round();
  owner.take();
  owner.driver.abandon();
  owner.durable(late);
  expect(owner.take()).toEqual([]);
});
