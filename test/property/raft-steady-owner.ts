/** The smallest owner of a `SteadyState`. It keeps what the fast path keeps in the product. */
import { type Entry, EntryType, type Message, type RawNode, UNLIMITED } from '../../src/raft/index.ts';
import type { SteadyState } from '../../src/raft/steady.ts';

export class SteadyOwner {
  readonly state: SteadyState;
  readonly #raw: RawNode;
  #tail: Entry[];
  executed: number;
  applied: number;

  /** The member must have no committed entries that were handed out and are not applied. */
  constructor(raw: RawNode) {
    this.#raw = raw;
    this.state = raw.steadyState();
    this.#tail = [...raw.slice(raw.applied + 1, raw.lastIndex + 1, UNLIMITED)];
    this.executed = raw.applied;
    this.applied = raw.applied;
  }

  propose(data: Uint8Array): { entries: Entry[]; messages: Message[] } {
    const entries = [this.state.propose(data)];
    this.#tail.push(...entries);
    return { entries, messages: this.state.followers.map(({ id }) => this.state.app(id, entries)) };
  }

  accepts(message: Message): boolean {
    return this.state.isLeader ? this.state.acceptsAppResp(message) : this.state.acceptsApp(message);
  }

  /** Handles an accepted message, and returns the entries to store. */
  step(message: Message): readonly Entry[] {
    if (this.state.isLeader) {
      this.state.onAppResp(message);
      this.state.advanceCommit();
      return [];
    }
    this.state.onApp(message);
    this.#tail.push(...message.entries);
    return message.entries;
  }

  /** Returns the messages to send now that the log is durable up to `index`. */
  onStored(index: number): Message[] {
    this.state.onStored(index);
    if (this.state.isLeader) {
      this.state.advanceCommit();
      return [];
    }
    return [this.state.appResp(this.applied)];
  }

  /** Takes the committed and durable entries before the first membership change. */
  takeExecutable(): Entry[] {
    const end = Math.min(this.state.committed, this.state.stored);
    const stop = this.#tail.findIndex(({ index, type }) => index > end || type !== EntryType.Normal);
    const entries = this.#tail.splice(0, stop < 0 ? this.#tail.length : stop);
    this.executed += entries.length;
    return entries;
  }

  sync(): void {
    this.#raw.syncWith(this.state, { tail: this.#tail, executed: this.executed, applied: this.applied });
  }
}
