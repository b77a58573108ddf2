/** Runs the rules of claims against the checkpoint store: all that wait share one read and one write. */
import { partitionKey, partitionRecords } from '../../meta/partition-record.ts';
import type { CheckpointChange, CheckpointStore } from '../checkpoint-store.ts';
import {
  type Census,
  fencePartition,
  hasOpenAncestor,
  haveFinished,
  needsFence,
  type Records,
  type Rule,
} from '../protocol/claims.ts';
import type { Inquiry, TaskInput } from '../protocol/task-state.ts';
import { type Attempts, isRefusal, persist, type TaskEnv } from './patience.ts';

const BATCH_RULES_MAX = 1_000;

interface Waiting {
  readonly rule: Rule<unknown>;
  resolve(answer: unknown): void;
  reject(cause: unknown): void;
}

/** Calls are tried until their outcome is known, and reject only when `signal` has aborted or the store refuses them. */
export class Ledger {
  readonly #store: CheckpointStore;
  readonly #attempts: Attempts;
  readonly #waiting = new Set<Waiting>();
  #isWorking = false;

  constructor(env: TaskEnv, store: CheckpointStore, signal: AbortSignal) {
    this.#store = store;
    this.#attempts = { env, signal, what: 'reach the checkpoints', isFinal: isRefusal };
  }

  run<T>(rule: Rule<T>): Promise<T> {
    if (!this.#isWorking) {
      this.#isWorking = true;
      this.#attempts.env.clock.defer(() => void this.#work(), 'group-ledger');
    }
    return new Promise<T>((resolve, reject) => this.#waiting.add({ rule, resolve, reject }));
  }

  async all(): Promise<Records> {
    return partitionRecords(await persist(this.#attempts, () => this.#store.read()));
  }

  /** All records, from a moment when only members can change them. A lost task may add children until it is fenced. */
  async survey(census: Census): Promise<Records> {
    for (;;) {
      const records = await this.all();
      const unfenced = [...records].filter(([token, record]) => needsFence(token, record, census));
      if (unfenced.length === 0) {
        return records;
      }
      await Promise.all(unfenced.map(([token]) => this.run(fencePartition(token, census))));
    }
  }

  async inquire({ waiting, offered }: Inquiry): Promise<TaskInput> {
    const tokens = [...[...waiting.values()].flat(), ...offered.map(({ token }) => token)];
    const records = await this.run({ tokens, decide: (answer) => ({ answer }) });
    const picked = offered.filter(({ token, claimSeq }) => records.get(token)?.claimSeq !== claimSeq);
    const ready: string[] = [];
    let all: Records | undefined;
    for (const [token, parents] of waiting) {
      if (haveFinished(parents, records)) {
        ready.push(token);
      } else if (
        haveFinished(
          parents.filter((parent) => records.has(parent)),
          records,
        )
      ) {
        all ??= await this.all();
        const child = all.get(token);
        if (child !== undefined && !hasOpenAncestor(child, all)) {
          ready.push(token);
        }
      }
    }
    return { type: 'inquired', ready, picked };
  }

  async #work(): Promise<void> {
    try {
      while (this.#waiting.size > 0) {
        await persist(this.#attempts, () => this.#round());
      }
    } catch (cause) {
      this.#waiting.forEach((waiting) => waiting.reject(cause));
      this.#waiting.clear();
    }
    this.#isWorking = false;
  }

  /** A rule whose write is refused or fails stays, and decides anew on what is there then. */
  async #round(): Promise<void> {
    const batch = [...this.#waiting].slice(0, BATCH_RULES_MAX);
    const entries = await this.#store.read([...new Set(batch.flatMap(({ rule }) => rule.tokens))].map(partitionKey));
    const records = partitionRecords(entries);
    const versions = new Map(entries.map(({ key, version }) => [key, version]));
    const writing: { readonly changes: CheckpointChange[]; readonly settle: () => void }[] = [];
    for (const waiting of batch) {
      const { answer, writes = [] } = waiting.rule.decide(records);
      const settle = (): void => {
        this.#waiting.delete(waiting);
        waiting.resolve(answer);
      };
      const changes = writes.map(([token, record]) => {
        const key = partitionKey(token);
        return { key, expect: versions.get(key) ?? 0, value: record && JSON.stringify(record) };
      });
      if (changes.length === 0) {
        settle();
      } else {
        writing.push({ changes, settle });
      }
    }
    if (writing.length > 0) {
      const written = await this.#store.write(writing.map(({ changes }) => changes));
      writing.filter((_, i) => written[i] !== 0).forEach(({ settle }) => settle());
    }
  }
}
