/**
 * Drives one Raft core for its owner: nothing leaves before what it promises is durable. docs/internals/raft.md says why.
 *
 * ```text
 * ready ─┬─► messages of a leader ──────────────────────────────► send
 *        ├─► entries, promises, snapshot ─► the caller's batch ─► durable ─► votes, acknowledgements ─► send, or back into the core
 *        └─► committed entries ─► apply
 * ```
 *
 * Batches reach the disk in the order of the calls, and so do the reports that they are durable.
 */
import { assert } from '../base/assert.ts';
import { NO_ITEMS, withItem, withoutFirst } from '../base/short-list.ts';
import type { MemberConfig, RaftSettings } from './config.ts';
import { RawNode } from './raw-node.ts';
import type { Ready } from './ready.ts';
import {
  LOCAL_APPEND_THREAD,
  LOCAL_APPLY_THREAD,
  MsgType,
  type Entry,
  type HardState,
  type Message,
  type RaftLogger,
  type Snapshot,
} from './types.ts';

/** What the owner of a core does for it. */
export interface Effects<Owner, Batch> {
  /** Term and vote as they are on disk, or on their way there. */
  readonly promises: (owner: Owner) => Pick<HardState, 'term' | 'vote'>;
  /** To another member. */
  readonly send: (owner: Owner, message: Message) => void;
  /** Adds entries, which replace the stored suffix from their first index on, and promises to the batch. */
  readonly append: (owner: Owner, batch: Batch, entries: readonly Entry[], hardState: HardState | null) => void;
  /** The commit index alone may be written with whatever comes next: what was applied tells it as well. */
  readonly noteCommit: (owner: Owner, commit: number) => void;
  /** Replaces log and state machine; `entries` came behind the snapshot and follow it in the log. */
  readonly install: (
    owner: Owner,
    batch: Batch,
    snapshot: Snapshot,
    hardState: HardState | null,
    entries: readonly Entry[],
  ) => void;
  /** Committed entries for the state machine; the message's responses go back into the core when they are applied. */
  readonly apply: (owner: Owner, batch: Batch, message: Message) => void;
}

/** Something handed to the write queue, or waiting for what was handed over before. */
interface Unsent {
  readonly number: number;
  readonly needsDisk: boolean;
  /** Messages to other members, and answers of the log to the own core. */
  readonly messages: readonly Message[];
  readonly snapshot: Snapshot | null;
  readonly onDurable: (() => void) | undefined;
}

/** While a write hangs, each heartbeat adds an answer that waits for it. Further ones are dropped, as a network may drop them. */
const HELD_MAX = 128;

const isAcknowledgement = ({ type, reject }: Message): boolean =>
  type === MsgType.StorageAppendResp || (type === MsgType.AppResp && !reject);

export class Driver {
  readonly #id: number;
  readonly #node: RawNode;
  #unsent: readonly Unsent[] = NO_ITEMS;
  #number = 0;
  #lastWrite = 0;

  constructor(id: number, node: RawNode) {
    this.#id = id;
    this.#node = node;
  }

  /** Nothing waits for the disk, or for something that does. */
  get isIdle(): boolean {
    return this.#unsent.length === 0;
  }

  get isWriting(): boolean {
    return this.#unsent.some(({ needsDisk }) => needsDisk);
  }

  /** Nothing waits but acknowledgements of entries, which the next one would make superfluous. */
  get isOnlyAppending(): boolean {
    return this.#unsent.every(
      ({ snapshot, onDurable, messages }) =>
        snapshot === null && onDurable === undefined && messages.every(isAcknowledgement),
    );
  }

  /** The newest number that `carryOut` or `afterBatch` gave out. */
  get lastNumber(): number {
    return this.#number;
  }

  /**
   * Does what a ready asks for.
   * @returns the number to report to {@link persisted} when the batch is durable; undefined if it got nothing
   */
  carryOut<Owner, Batch>(ready: Ready, batch: Batch, owner: Owner, effects: Effects<Owner, Batch>): number | undefined {
    let append: Message | undefined;
    let apply: Message | undefined;
    const held: Message[] = [];
    for (const message of ready.messages) {
      if (message.to === LOCAL_APPEND_THREAD) {
        append = message;
      } else if (message.to === LOCAL_APPLY_THREAD) {
        apply = message;
      } else if (ready.leaderMessages) {
        effects.send(owner, message);
      } else {
        held.push(message);
      }
    }
    if (apply !== undefined) {
      effects.apply(owner, batch, apply);
    }
    const needsDisk = append !== undefined && store(append, batch, owner, effects);
    const messages = held.length === 0 ? (append?.responses ?? held) : [...held, ...(append?.responses ?? [])];
    if (needsDisk) {
      this.#lastWrite = this.#number;
    } else if (this.#isBackedUp() && messages.every(({ to }) => to !== this.#id)) {
      return undefined;
    }
    if (needsDisk || messages.length > 0) {
      const snapshot = append?.snapshot ?? null;
      this.#enqueue({ number: ++this.#number, needsDisk, messages, snapshot, onDurable: undefined });
      if (!needsDisk) {
        this.#releaseUnwritten(owner, effects);
      }
    }
    return needsDisk ? this.#number : undefined;
  }

  /** Runs `onDurable` when the batch is durable. @returns the number to report then */
  afterBatch(onDurable: () => void): number {
    this.#enqueue({ number: ++this.#number, needsDisk: true, messages: [], snapshot: null, onDurable });
    return this.#number;
  }

  /** Call this when the steady state ends while entries are being written. @returns the number to report when they are durable */
  afterSteadyState(): number {
    const messages = this.#node.whenStored();
    this.#enqueue({ number: ++this.#number, needsDisk: true, messages, snapshot: null, onDurable: undefined });
    return this.#number;
  }

  /** Everything up to batch `number` is durable. @returns the snapshot, if it held one */
  persisted<Owner, Batch>(number: number, owner: Owner, effects: Effects<Owner, Batch>): Snapshot | null {
    let snapshot: Snapshot | null = null;
    for (let head = this.#unsent[0]; head !== undefined && head.number <= number; head = this.#unsent[0]) {
      snapshot = head.snapshot ?? snapshot;
      this.#release(owner, effects);
    }
    this.#releaseUnwritten(owner, effects);
    return snapshot;
  }

  /** Nothing is sent any more. */
  abandon(): void {
    this.#unsent = NO_ITEMS;
  }

  #isBackedUp(): boolean {
    return Math.min(this.#unsent.length, this.#number - this.#lastWrite) > HELD_MAX;
  }

  #enqueue(unsent: Unsent): void {
    this.#unsent = withItem(this.#unsent, unsent);
  }

  /** What needs no disk itself leaves as soon as nothing stands before it. */
  #releaseUnwritten<Owner, Batch>(owner: Owner, effects: Effects<Owner, Batch>): void {
    while (this.#unsent[0]?.needsDisk === false) {
      this.#release(owner, effects);
    }
  }

  #release<Owner, Batch>(owner: Owner, effects: Effects<Owner, Batch>): void {
    const unsent = this.#unsent[0];
    assert(unsent !== undefined, 'nothing is waiting to be sent');
    this.#unsent = withoutFirst(this.#unsent);
    unsent.onDurable?.();
    for (const message of unsent.messages) {
      if (message.to === this.#id) {
        this.#node.step(message);
      } else {
        effects.send(owner, message);
      }
    }
  }
}

/** Hands over what is to be stored; false if nothing of it has to be durable before anything else. */
function store<Owner, Batch>(
  { entries, snapshot, term, vote, commit }: Message,
  batch: Batch,
  owner: Owner,
  effects: Effects<Owner, Batch>,
): boolean {
  const hardState = term === 0 && vote === 0 && commit === 0 ? null : { term, vote, commit };
  if (snapshot !== null) {
    effects.install(owner, batch, snapshot, hardState, entries);
    return true;
  }
  const saved = effects.promises(owner);
  const isPromise = hardState !== null && (hardState.term !== saved.term || hardState.vote !== saved.vote);
  if (entries.length > 0 || isPromise) {
    effects.append(owner, batch, entries, hardState);
    return true;
  }
  if (hardState !== null) {
    effects.noteCommit(owner, hardState.commit);
  }
  return false;
}

/** Where members log to. */
interface MemberLog {
  readonly debugEnabled: boolean;
  debug(fields: Readonly<Record<string, unknown>>, message: string): void;
  warn(fields: Readonly<Record<string, unknown>>, message: string): void;
  error(fields: Readonly<Record<string, unknown>>, message: string): void;
}

/** What differs between kinds of groups. */
export type GroupOptions = Pick<
  RaftSettings,
  | 'electionTick'
  | 'heartbeatTick'
  | 'random'
  | 'maxSizePerMsg'
  | 'maxInflightMsgs'
  | 'maxInflightBytes'
  | 'maxUncommittedBytes'
  | 'maxCommittedSizePerReady'
>;

export type MemberOptions = Omit<MemberConfig, 'logger'> & { readonly log: MemberLog };

/** What the core calls information is detail here. */
class CoreLog implements RaftLogger {
  readonly #log: MemberLog;
  readonly debugEnabled: boolean;

  constructor(log: MemberLog) {
    this.#log = log;
    this.debugEnabled = log.debugEnabled;
  }

  get infoEnabled(): boolean {
    return this.debugEnabled;
  }

  debug(line: string): void {
    this.#log.debug({}, line);
  }

  info(line: string): void {
    this.#log.debug({}, line);
  }

  warn(line: string): void {
    this.#log.warn({}, line);
  }

  error(line: string): void {
    this.#log.error({}, line);
  }
}

/** The mode that {@link Driver} drives. Any number of members may share the result. */
export const drivenSettings = (options: GroupOptions): RaftSettings => ({
  ...options,
  asyncStorageWrites: true,
  preVote: true,
  checkQuorum: true,
  keepsLeasePromises: true,
  stepDownOnRemoval: true,
  disableProposalForwarding: true,
  disableConfChangeValidation: false,
  reportCommit: true,
  maxProbeBytes: 4096,
  commitByVote: true,
  skipBcastCommit: false,
});

/** @param settings of {@link drivenSettings} */
export const createMember = (
  settings: RaftSettings,
  { id, storage, applied, voteGraceTicks, log }: MemberOptions,
): RawNode => new RawNode({ id, storage, applied, voteGraceTicks, logger: new CoreLog(log) }, settings);
