/** One client of the profile `swarm`. It draws the arguments of its calls, and tells the model what they did. */
import { AppError } from '../../../src/base/app-error.ts';
import type { KeyRange } from '../../../src/base/key-range.ts';
import type { Lock } from '../../../src/client/coordination/lock.ts';
import { utf8Codec } from '../../../src/client/kv/codecs.ts';
import type { Braid } from '../../../src/client/kv/kv.ts';
import { range } from '../../../src/client/kv/ranges.ts';
import { sleep } from '../../../src/env/clock.ts';
import type { Rng } from '../../../src/env/rng.ts';
import type { ClientProcess } from '../full-cluster.ts';
import { type Model, type Read, showTime, type Step, VALUE_UNIT, type Write } from './model.ts';

export const OPTIONS = [
  'ttlMs',
  'read',
  'details',
  'ifAbsent',
  'ifRevision',
  'atomic',
  'reverse',
  'keysOnly',
  'limit',
  'pageSize',
  'resume',
  'isolation',
  'attemptsMax',
  'ifHolding',
  'signal',
  'previous',
  'initial',
  'resolved',
  'from',
  'range',
  'copy',
] as const;
type Option = (typeof OPTIONS)[number];

const RECENT_STEPS = 40;
const SOON_MS = 150;

export interface Habits {
  readonly options: readonly Option[];
  readonly ttlMs: number;
  readonly timeoutMs: number;
  readonly thinkMs: number;
  readonly distanceMs: number;
  /** The chance that it chooses a key that is being written. */
  readonly chasing: number;
}

export type Call = (user: User) => Promise<unknown>;

export class User {
  readonly client: ClientProcess;
  readonly db: Braid<string, string>;
  readonly rng: Rng;
  readonly model: Model;
  readonly habits: Habits;
  readonly keys: readonly string[];
  onGrant: (lock: Lock) => void = () => undefined;

  constructor(client: ClientProcess, rng: Rng, model: Model, habits: Habits) {
    this.client = client;
    this.db = client.braid.withCodec({ key: utf8Codec, value: utf8Codec });
    this.rng = rng;
    this.model = model;
    this.habits = habits;
    this.keys = [...model.changes.keys()];
  }

  uses(option: Option): boolean {
    return this.habits.options.includes(option) && this.rng.chance(0.6);
  }

  option<Name extends Option, const T>(name: Name, value: T): { [_ in Name]?: T } {
    return this.uses(name) ? ({ [name]: value } as { [_ in Name]: T }) : {};
  }

  ttl(): { ttlMs?: number } {
    return this.option('ttlMs', this.habits.ttlMs);
  }

  /** Returns the view for one call, which may read from followers or be aborted. */
  view(): Braid<string, string> {
    const isAborted = this.uses('signal') && this.rng.chance(0.1);
    return this.db.with({
      ...this.option('read', 'follower'),
      ...(isAborted && { signal: this.signalAfter(this.rng.below(30)) }),
    });
  }

  signalAfter(ms: number): AbortSignal {
    const controller = new AbortController();
    this.client.host.clock.setTimer(ms, () => controller.abort(), 'abort');
    return controller.signal;
  }

  think(ms: number = this.habits.thinkMs): Promise<void> {
    return sleep(this.client.host.clock, this.rng.below(2 * ms), 'think');
  }

  /** Prefers a key that another call is writing. */
  key(): string {
    const open = this.model.steps
      .slice(-RECENT_STEPS)
      .flatMap(({ outcome, writes }) => (outcome === 'unknown' ? writes : []));
    return open.length > 0 && this.rng.chance(this.habits.chasing) ? this.rng.pick(open).key : this.rng.pick(this.keys);
  }

  /** Returns a key for a write that depends on its value. If a value expires soon, it may wait until just before that. */
  async expiringKey(): Promise<string> {
    const leftMs = (key: string): number =>
      (this.model.changes.get(key)!.at(-1)?.entry?.expireAtMs ?? 0) - this.model.nowMs();
    const key = this.keys.find((one) => leftMs(one) > 0 && leftMs(one) < SOON_MS);
    if (key === undefined || this.rng.chance(0.2)) {
      return this.key();
    }
    await sleep(this.client.host.clock, Math.max(0, Math.floor(leftMs(key)) - this.rng.below(15)), 'think');
    return key;
  }

  someKeys(): string[] {
    return [...new Set(Array.from({ length: 2 + this.rng.below(3) }, () => this.key()))];
  }

  span(): { readonly keys: string[]; readonly range: KeyRange } {
    const [first, last] = this.rng.chance(0.3) ? [this.keys[0]!, this.keys.at(-1)!] : [this.key(), this.key()].sort();
    const keys = this.keys.filter((key) => key >= first! && key <= last!);
    return { keys, range: range(first!, this.keys.find((key) => key > last!) ?? 'k~') };
  }

  newPut(key: string, ttlMs: Write['ttlMs']): Write {
    return { key, type: 'put', value: this.model.unique() * VALUE_UNIT, ttlMs };
  }

  begin(call: string, writes: Write[] = [], reads: Read[] = [], fromMs: number = this.model.nowMs()): Step {
    const text = `${call} of ${this.client.name} at ${showTime(fromMs)}`;
    const step: Step = { text, fromMs, untilMs: Infinity, outcome: 'unknown', reads, writes };
    this.model.steps.push(step);
    return step;
  }

  acknowledge(step: Step): void {
    step.outcome = 'ok';
    step.untilMs = this.model.nowMs();
    for (const { key } of step.writes.filter(({ type }) => type === 'delete')) {
      this.saw('the result of a deletion', step.fromMs, [holds(key, undefined)]);
    }
  }

  /** Records reads that were made at one moment since `fromMs`. */
  saw(call: string, fromMs: number, reads: Read[]): void {
    this.acknowledge(this.begin(call, [], reads, fromMs));
  }

  /** Records the outcome of a call. `step` returns its last attempt. */
  async settle<T>(
    step: () => Step | undefined,
    call: Promise<T>,
    isWritten: (result: T) => boolean = () => true,
  ): Promise<T> {
    const result = await call.catch((error: unknown) => {
      refuse(error instanceof AppError && error.outcome === 'not-applied' ? step() : undefined);
      throw error;
    });
    if (isWritten(result)) {
      this.acknowledge(step()!);
    } else {
      refuse(step());
    }
    return result;
  }
}

export function refuse(step: Step | undefined): void {
  if (step !== undefined) {
    step.outcome = 'failed';
  }
}

export const textOf = ({ value }: Write): string | undefined => value?.toString();

export const holds = (key: string, value: string | undefined): Read => ({
  key,
  text: value ?? 'nothing',
  fits: (entry) => entry?.value.toString() === value,
});

export const exists = (key: string, isPresent: boolean): Read => ({
  key,
  text: isPresent ? 'a value' : 'nothing',
  fits: (entry) => (entry !== undefined) === isPresent,
});

export const not = ({ key, text, fits }: Read): Read => ({ key, text: `not ${text}`, fits: (entry) => !fits(entry) });

/** What an answer says about an entry. */
export interface Row {
  readonly value?: string | undefined;
  readonly revision?: bigint | undefined;
  readonly expireAtMs?: number | undefined;
}

export function shows(key: string, row: Row | undefined): Read {
  if (row === undefined) {
    return holds(key, undefined);
  }
  return {
    key,
    text: `${row.value ?? 'a value'} (revision ${row.revision})`,
    fits: (entry) =>
      entry !== undefined &&
      Number(row.value ?? entry.value) === entry.value &&
      (row.revision ?? entry.revision) === entry.revision &&
      (!('expireAtMs' in row) || (row.expireAtMs ?? Infinity) === entry.expireAtMs),
  };
}
