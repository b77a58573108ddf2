/** A task of a group as a program sees it: the changes of its partitions, each to be acknowledged. */
import { onAbort } from '../../base/abort.ts';
import type { StreamInfo } from '../../changestream/index.ts';
import type { TimerId } from '../../env/clock.ts';
import type { SinkRecord, SinkReset } from '../../taskgroup/sink.ts';
import type { RunningTask } from '../../taskgroup/task-options.ts';
import { forCaller, withCaller } from '../core/caller-stack.ts';
import type { ClientCore } from '../core/client-core.ts';
import type { KeyPattern } from '../kv/array-key.ts';
import type { EntryCodecs } from '../kv/entry-codec.ts';
import { DeadlineExceededError } from '../core/errors.ts';
import type { BadEntry } from '../kv/kv-types.ts';
import { requireKnownOptions, requireTimeoutMs } from '../core/options.ts';
import { type ChangeContent, decodeOrReport } from '../watch/decode-change.ts';
import { AckSink, type Page } from './ack-sink.ts';
import type { Groups } from './groups.ts';
import { JOIN_OPTIONS, type JoinOptions } from './options.ts';
import { viewOfStream } from './stream-view.ts';
import { requireFlag } from '../core/stray-fields.ts';

const ACK_TIMEOUT_MS = 300_000;

export interface ChangesOptions<K = unknown> extends JoinOptions {
  /** Delivers only the changes of array keys that start with this pattern, and acknowledges the others. A group refuses a second pattern. */
  readonly pattern?: KeyPattern<K> | undefined;
  /** Acknowledges each change, or batch, when the loop asks for the next one. */
  readonly autoAck?: boolean | undefined;
  /** If the program holds changes and acknowledges none for this long, it leaves the group with an error. Default: 5 minutes. */
  readonly ackTimeoutMs?: number | undefined;
  /** Receives each change that the codecs cannot decode, which is acknowledged after the call has succeeded. Without it, such a change ends the loop. */
  readonly onBadEntry?: ((entry: BadEntry) => unknown) | undefined;
  /** Called when changes were discarded before the group read them. The partition waits for the call, and a failure ends the loop. */
  readonly onReset?: ((reset: GroupReset) => unknown) | undefined;
  /**
   * Called in the task that leads the group, when the tasks have acknowledged every change with a `commitTs` up to `resolvedTs`. A
   * failure ends the loop.
   */
  readonly onResolved?: ((resolvedTs: bigint) => unknown) | undefined;
}

/** Reports that the changes after `revision` are lost for `range`. Its keys are raw: they include the prefix of the view. */
export interface GroupReset extends Pick<SinkReset, 'range' | 'action'> {
  readonly partition: string;
  readonly revision: bigint;
}

export interface Acknowledged {
  /** Reports that the change was processed. Any order is allowed: the position advances to just before the first unacknowledged change. */
  readonly ack: () => void;
}

export type GroupChange<K, V> = ChangeContent<K, V> &
  Acknowledged & {
    /** Whether `ack` has no effect any more. If the change was not acknowledged, it is delivered again, here or to another task. */
    readonly isStale: () => boolean;
  };

/** Consecutive changes of one partition. The partition delivers its next batch after all of them are acknowledged. */
export interface ChangeBatch<K, V> extends Acknowledged {
  readonly partition: string;
  readonly changes: readonly GroupChange<K, V>[];
}

export class GroupChanges<K, V> implements AsyncIterable<GroupChange<K, V>>, AsyncDisposable {
  /** Resolves when the task has joined the group. Every later write reaches one of its tasks. */
  readonly ready: Promise<void>;
  /** Resolves when the task has left the group for any reason. It never rejects: the loop throws the failure. */
  readonly ended: Promise<void>;
  readonly #core: ClientCore;
  readonly #options: Omit<ChangesOptions, 'pattern'>;
  readonly #sink = new AckSink((record) => this.#tell(record));
  readonly #stop = new AbortController();
  /** Pages that the program has, and when it last got or acknowledged something of each. */
  readonly #held = new Map<Page, number>();
  #view: EntryCodecs<K, V>;
  #failure: { readonly error: unknown } | undefined;
  #timer: TimerId | undefined;
  #values: StreamInfo['values'] = 'new';
  #onSkipped: ((refusal: Error) => void) | undefined;

  /** For `Braid.changes`. */
  constructor(core: ClientCore, groups: Groups, view: EntryCodecs<K, V>, options: ChangesOptions<K>) {
    requireKnownOptions('changes', options, [
      ...JOIN_OPTIONS,
      'pattern',
      'autoAck',
      'ackTimeoutMs',
      'onBadEntry',
      'onReset',
      'onResolved',
    ]);
    requireFlag(options.autoAck, 'autoAck');
    core.requireOpen('changes', options.signal);
    this.#core = core;
    this.#view = view;
    this.#options = options;
    const {
      pattern: _pattern,
      autoAck: _auto,
      onBadEntry: _bad,
      onReset: _reset,
      onResolved: _resolved,
      ackTimeoutMs,
      ...joining
    } = options;
    this.#watchAcks(requireTimeoutMs(ackTimeoutMs, 'ackTimeoutMs') ?? ACK_TIMEOUT_MS);
    const started = groups.run({
      ...joining,
      filterId: view.filter?.id,
      signal: this.#stop.signal,
      openSink: ({ stream, onSkipped }) => this.#openSink(stream, onSkipped),
    });
    this.ended = this.#live(started);
    this.ready = forCaller(started.then(({ ready }) => ready));
  }

  /** @internal Which values the changes have. It is known after `ready`. */
  get values(): StreamInfo['values'] {
    return this.#values;
  }

  /** @internal Counts a change that the program continues without, for `describe`. */
  noteSkipped(refusal: Error): void {
    this.#onSkipped?.(refusal);
  }

  /** Stores the positions, hands the partitions to the other tasks and ends every loop. Leaving a loop does the same. */
  close(): Promise<void> {
    this.#stop.abort();
    return this.ended;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<GroupChange<K, V>, void, undefined> {
    for await (const page of this.#pages()) {
      for (const change of this.#changesOf(page)) {
        if (change instanceof Promise) {
          await change;
          continue;
        }
        yield change;
        this.#ackIfAutomatic(change);
      }
    }
  }

  /** Yields the changes in batches, each with one `ack`. Loop over this instead of over the object itself. */
  async *batches(): AsyncGenerator<ChangeBatch<K, V>, void, undefined> {
    for await (const page of this.#pages()) {
      const changes: GroupChange<K, V>[] = [];
      for (const change of this.#changesOf(page)) {
        if (change instanceof Promise) {
          await change;
        } else {
          changes.push(change);
        }
      }
      if (changes.length > 0) {
        const batch = { partition: page.token, changes, ack: (): void => changes.forEach(({ ack }) => ack()) };
        yield batch;
        this.#ackIfAutomatic(batch);
      }
    }
  }

  #ackIfAutomatic({ ack }: Acknowledged): void {
    if (this.#options.autoAck === true) {
      ack();
    }
  }

  async #live(started: Promise<RunningTask>): Promise<void> {
    const { signal } = this.#options;
    const forget = signal && onAbort(signal, () => this.#stop.abort());
    this.#core.consumers.add(this);
    try {
      await (await started).done;
    } catch (error) {
      this.#fail(error);
    }
    forget?.();
    this.#core.consumers.delete(this);
    this.#core.env.clock.clearTimer(this.#timer);
    await this.#sink.close();
  }

  #fail(error: unknown): void {
    if (!this.#stop.signal.aborted) {
      this.#failure = { error };
      this.#stop.abort();
    }
  }

  async #tell(record: SinkRecord): Promise<void> {
    try {
      if (record.type === 'reset') {
        const { token, ts, range, action } = record;
        await this.#options.onReset?.({ partition: token, revision: ts, range, action });
      } else if (record.type === 'watermark' && record.resolvedTs !== undefined) {
        await this.#options.onResolved?.(record.resolvedTs);
      }
    } catch (error) {
      this.#fail(error);
      throw error;
    }
  }

  #openSink(stream: StreamInfo, onSkipped: (refusal: Error) => void): Promise<AckSink> {
    this.#values = stream.values;
    this.#onSkipped = onSkipped;
    this.#view = viewOfStream(this.#view, stream);
    return Promise.resolve(this.#sink);
  }

  async *#pages(): AsyncGenerator<Page, void, undefined> {
    try {
      for (let page = await this.#sink.take(); page !== undefined; page = await this.#sink.take()) {
        this.#touch(page);
        yield page;
        if (this.#stop.signal.aborted) {
          break;
        }
      }
      // A task that fails closes its sink before it says why.
      if (!this.#stop.signal.aborted) {
        await this.ended;
      }
    } finally {
      // The task would wait a while for acknowledgements, but nobody is left to give them.
      await Promise.all([this.close(), this.#sink.close()]);
    }
    if (this.#failure !== undefined) {
      throw withCaller(this.#failure.error);
    }
  }

  /** A promise stands for a change that `onBadEntry` is handling. */
  *#changesOf(page: Page): Generator<GroupChange<K, V> | Promise<void>, void, undefined> {
    const { onBadEntry } = this.#options;
    const isStale = (): boolean => page.isOver();
    for (const [index, raw] of page.changes.entries()) {
      if (page.isOver() || this.#stop.signal.aborted) {
        return;
      }
      const ack = (): void => {
        page.ack(index);
        this.#touch(page);
      };
      if (this.#view.filter?.selects(raw) === false) {
        ack();
        continue;
      }
      const content = decodeOrReport(this.#view, raw, page.token, onBadEntry);
      yield content instanceof Promise ? content.then(ack) : { ...content, ack, isStale };
    }
  }

  #touch(page: Page): void {
    if (page.isOver()) {
      this.#held.delete(page);
    } else {
      this.#held.set(page, this.#core.env.clock.monoMs());
    }
  }

  /** Heartbeats go on while a program hangs or forgets to acknowledge, so nothing else would free its partitions. */
  #watchAcks(limitMs: number): void {
    const { clock } = this.#core.env;
    for (const [page, sinceMs] of this.#held) {
      if (page.isOver()) {
        this.#held.delete(page);
      } else if (clock.monoMs() - sinceMs >= limitMs) {
        this.#fail(
          new DeadlineExceededError(`changes of partition ${page.token} were not acknowledged for ${limitMs} ms`, {
            hint: 'call ack() on every change, set autoAck, or raise ackTimeoutMs',
          }),
        );
      }
    }
    this.#timer = clock.setTimer(limitMs / 4, () => this.#watchAcks(limitMs), 'client-group-ack');
  }
}
