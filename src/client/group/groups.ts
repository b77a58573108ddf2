/** Task groups of a cluster: running a task, and looking after groups. The code of tasks is loaded when it is needed. */
import type { Optional } from '../../base/optional.ts';
import { onAbort } from '../../base/abort.ts';
import type { ChangeSource } from '../../changestream/index.ts';
import { lowWatermark, partitionRecords } from '../../meta/partition-record.ts';
import type { GroupDefinition } from '../../meta/task-group.ts';
import type { UnaryMethod } from '../../rpc/method.ts';
import { taskGroupMethods as methods } from '../../rpc/services/task-groups.ts';
import { DEFAULT_GROUP_CONFIG, type GroupConfig } from '../../taskgroup/config.ts';
import type { GroupView, Standing } from '../../taskgroup/describe.ts';
import type { SyncMessage } from '../../taskgroup/protocol/message.ts';
import { type Attempts, STOPPED, isRefusal, persist } from '../../taskgroup/run/patience.ts';
import type { RestoredStart, SavedGroup } from '../../taskgroup/saved.ts';
import type { RunningTask } from '../../taskgroup/task-options.ts';
import type { AdminCalls } from '../admin/calls.ts';
import { InvalidArgumentError, RefusedError } from '../core/errors.ts';
import { type CallOptions, requireCount, requireKnownOptions } from '../core/options.ts';
import { type OpenBackend, openBackend, requireBrokers, withoutOptions } from './backend.ts';
import { type GroupStart, type GroupSummary, JOIN_OPTIONS, type RunOptions, startOf } from './options.ts';

export type { GroupSummary };

export interface GroupDescription extends GroupDefinition, GroupView {}

export interface GroupMessage {
  readonly offset: number;
  readonly message: SyncMessage;
}

export interface GroupCallOptions extends CallOptions {
  /** For a group on Kafka: the address of its brokers, if they need a certificate or a password. */
  readonly kafka?: string | undefined;
}

export interface CreateGroupOptions
  extends CallOptions,
    Optional<GroupConfig>,
    Pick<RunOptions, 'stream' | 'from' | 'kafka'> {}

/** The settings to change. Null resets a setting to its default. */
export type GroupConfigChange = { readonly [Name in keyof GroupConfig]?: GroupConfig[Name] | null | undefined };

const KNOWN = ['kafka', 'follow', 'keepTopics'];
const CONFIG_NAMES: readonly string[] = Object.keys(DEFAULT_GROUP_CONFIG);
/** Who follows a group waits so long for a placement service or a broker that is away. */
const OUTAGE_MS = 60_000;

const definitionOf = ({ name, createdMs, stream, brokers }: GroupDefinition): GroupDefinition => ({
  name,
  createdMs,
  stream,
  brokers,
});
const summaryOf = (stored: { readonly config: string }): GroupSummary =>
  ({ ...stored, config: JSON.parse(stored.config) as unknown }) as GroupSummary;

function ignoreNotFound(error: unknown): undefined {
  if (!(error instanceof RefusedError && error.reason === 'GroupNotFound')) {
    throw error;
  }
}

export class Groups {
  readonly #calls: AdminCalls;
  readonly #source: () => ChangeSource;

  constructor(calls: AdminCalls, source: () => ChangeSource) {
    this.#calls = calls;
    this.#source = source;
  }

  /** Starts a task that delivers to a sink. Programs that want the changes themselves call `db.changes`. */
  async run(options: RunOptions): Promise<RunningTask> {
    requireKnownOptions('run', options, [...JOIN_OPTIONS, 'ordinal', 'openSink', 'filterId']);
    requireCount(options.ordinal, 'ordinal');
    if (typeof options.group !== 'string') {
      throw new InvalidArgumentError('a task needs the name of its group', {
        hint: 'set the group option, or use watch to follow changes without a group',
      });
    }
    const [{ startTask }, { groups, nowMs }] = await Promise.all([
      import('./start-task.ts'),
      this.#call(methods.list, {}, {}),
    ]);
    const listed = groups.find(({ name }) => name === options.group);
    // A user's list lacks the groups that it may not run. Asked by name, PD denies such a group and says why.
    const known = listed === undefined ? await this.get(options.group).catch(ignoreNotFound) : summaryOf(listed);
    const stream = options.stream ?? known?.stream ?? options.group;
    return startTask(
      this.#calls.core,
      known,
      { source: this.#source(), stream, ...startOf(options.from ?? 'now', nowMs) },
      options,
    );
  }

  /**
   * Creates a group, stores the settings of its tasks, and fixes its starting point before any task runs. The call is idempotent.
   * @throws RefusedError `GroupDiffers` if it exists with another stream, backend or settings
   */
  async create(name: string, options: CreateGroupOptions = {}): Promise<GroupSummary> {
    requireKnownOptions('groups.create', options, [...CONFIG_NAMES, 'stream', 'from', 'kafka', 'timeoutMs', 'signal']);
    const { stream = name, from = 'now', kafka, timeoutMs, signal, ...settings } = options;
    const limits = { timeoutMs, signal } as CallOptions;
    const [{ configText }, { planReset }, { nowMs }] = await Promise.all([
      import('../../taskgroup/config-text.ts'),
      import('../../taskgroup/reset.ts'),
      this.#call(methods.list, {}, limits),
    ]);
    const wish = { name, stream, brokers: withoutOptions(kafka ?? ''), config: configText(settings) };
    const source = this.#source();
    const { changes, watermark } = await planReset([], { source, stream, ...startOf(from, nowMs) });
    await requireBrokers(this.#calls.core, kafka, signal);
    const { createdMs } = await this.#call(methods.create, wish, limits);
    // The write fails for a group that has begun, which goes on where it was.
    const [version] = await this.#using({ ...wish, createdMs }, options, ({ checkpoints }) =>
      checkpoints.write([changes]),
    );
    if (version !== 0 && watermark !== undefined) {
      await source.pin(stream, name, watermark);
    }
    return this.get(name, limits);
  }

  /** Changes some settings. A task reads them when it starts. */
  async set(name: string, change: GroupConfigChange, options: CallOptions = {}): Promise<GroupSummary> {
    requireKnownOptions('groups.set', change, CONFIG_NAMES);
    const { configText } = await import('../../taskgroup/config-text.ts');
    const { group, before } = await this.#find(name, options);
    const config = configText(group.config, change);
    await this.#call(methods.configure, { group, before, config }, options, true);
    return summaryOf({ ...group, config });
  }

  /** Returns all groups, sorted by name. */
  async list(options: CallOptions = {}): Promise<readonly GroupSummary[]> {
    return (await this.#call(methods.list, {}, options)).groups.map(summaryOf);
  }

  /** @throws RefusedError `GroupNotFound` */
  async get(name: string, options: CallOptions = {}): Promise<GroupSummary> {
    return (await this.#find(name, options)).group;
  }

  /** Returns the state of a group: its tasks, the partitions that each of them reads, and their lag. */
  async describe(name: string, options: GroupCallOptions = {}): Promise<GroupDescription> {
    const { describeGroup } = await import('../../taskgroup/describe.ts');
    const group = await this.get(name, options);
    return this.#using(group, options, async (backend) => ({
      ...definitionOf(group),
      // Asked again, because reaching brokers takes time that would be missing from the lags.
      ...(await describeGroup(backend, await this.#standing(name, options))),
    }));
  }

  /** Yields a description whenever the group changes, and at least once a second, until the signal aborts. It shows every rebalance. */
  async *follow(name: string, options: GroupCallOptions = {}): AsyncGenerator<GroupDescription, void, undefined> {
    const { followGroup } = await import('../../taskgroup/describe.ts');
    const group = await this.get(name, options);
    const ask = (): Promise<Standing> => this.#standing(name, options);
    for await (const view of this.#reading(group, { ...options, follow: true }, (backend, attempts) =>
      followGroup(backend, ask, attempts),
    )) {
      yield { ...definitionOf(group), ...view };
    }
  }

  /** Yields the messages with which the tasks coordinate, page by page. With `follow`, it also yields new ones until the signal aborts. */
  async *messages(
    name: string,
    options: GroupCallOptions & { readonly follow?: boolean | undefined } = {},
  ): AsyncGenerator<readonly GroupMessage[], void, undefined> {
    const { decodeMessage } = await import('../../taskgroup/protocol/message-text.ts');
    const find = (): Promise<GroupSummary> => this.get(name, options);
    yield* this.#reading(await find(), options, async function* ({ syncLog }, attempts) {
      const { begin, end } = await syncLog.bounds();
      for (let from = begin; options.follow === true || from < end;) {
        const entries = await persist(attempts, async () => {
          const page = await syncLog.read(from, attempts.signal);
          const last = page.at(-1);
          // A broker does not know that the group was dropped.
          from =
            last === undefined ? Math.max(from, (await find().then(() => syncLog.bounds())).begin) : last.offset + 1;
          return page;
        });
        const messages = entries.flatMap(({ offset, value }) => {
          const message = decodeMessage(value);
          return message === undefined ? [] : { offset, message };
        });
        if (messages.length > 0) {
          yield messages;
        }
      }
    });
  }

  /**
   * Atomically moves all positions of a group to a new starting point. It is refused while the group has tasks.
   * @throws RefusedError `GroupActive` while tasks run, `Conflict` if one joins meanwhile; code `Gap` if that history is gone
   */
  async reset(name: string, to: GroupStart, options: GroupCallOptions = {}): Promise<void> {
    const { planReset } = await import('../../taskgroup/reset.ts');
    const { group, nowMs } = await this.#find(name, options);
    const origin = { source: this.#source(), stream: group.stream, ...startOf(to, nowMs) };
    await this.#using(group, options, async ({ checkpoints, kafka }) => {
      const { watermark, ...plan } = await planReset(await checkpoints.read(), origin);
      // The cluster hears late of members on Kafka. A generation that forms behind this question is counted in the checkpoints.
      if (kafka !== undefined && (await kafka.members()).length > 0) {
        throw new RefusedError('GroupActive', `group ${name} has running tasks`, {
          hint: 'stop them first; a task that was killed counts until its session has timed out',
        });
      }
      await this.#call(
        methods.reset,
        { ...plan, group, to: typeof to === 'object' ? to.toISOString() : String(to) },
        options,
        true,
      );
      if (watermark !== undefined) {
        await origin.source.pin(group.stream, name, watermark);
      }
    });
  }

  /** Ends the session of a task, given by its id or its member id. If it still runs, it joins again under a new id. */
  async evict(name: string, member: string, options: GroupCallOptions = {}): Promise<void> {
    const group = await this.get(name, options);
    const memberId = group.members.find(({ taskId }) => taskId === member)?.memberId ?? member;
    await this.#using(group, options, async ({ kafka }) => {
      await this.#call(methods.evict, { group, member }, options, true);
      await kafka?.evict(memberId);
    });
  }

  /**
   * Deletes a group with its positions and topics. The stream no longer retains history for it.
   * @throws RefusedError `GroupActive` while tasks run
   */
  async drop(
    name: string,
    options: GroupCallOptions & { readonly keepTopics?: boolean | undefined } = {},
  ): Promise<void> {
    const group = await this.get(name, options);
    await this.#using(options.keepTopics === true ? { ...group, brokers: '' } : group, options, async ({ kafka }) => {
      await this.#call(methods.drop, { group }, options, true);
      await this.#source().unpin(group.stream, name);
      await kafka?.drop();
    });
  }

  /** Returns every group with its settings and positions, for a backup. It does not contact Kafka. */
  async save(options: CallOptions = {}): Promise<readonly SavedGroup[]> {
    const { savedPartitions } = await import('../../taskgroup/saved.ts');
    const saved: SavedGroup[] = [];
    for (const group of await this.list(options)) {
      const { name, stream, brokers, config } = group;
      // A group that was dropped in the meantime is not saved.
      const stored = await this.#call(methods.readCheckpoints, { group, keys: [] }, options).catch(ignoreNotFound);
      if (stored !== undefined) {
        saved.push({ name, stream, brokers, config, partitions: savedPartitions(stored.entries) });
      }
    }
    return saved;
  }

  /**
   * Creates a group that {@link save} returned. Brokers are not contacted. May be repeated.
   * @returns false if the group already has positions, which then stay as they are
   * @throws RefusedError `GroupDiffers` if it exists with another stream, backend or settings
   */
  async restore(saved: SavedGroup, start: RestoredStart, options: CallOptions = {}): Promise<boolean> {
    const { restoredCheckpoints } = await import('../../taskgroup/saved.ts');
    const { name, stream, brokers } = saved;
    const source = this.#source();
    const { nowMs } = await this.#call(methods.list, {}, options);
    const entries = [...(await restoredCheckpoints(saved, start, source, nowMs))].map(([key, value]) => ({
      key,
      value,
    }));
    const config = JSON.stringify(saved.config);
    const { createdMs } = await this.#call(methods.create, { name, stream, brokers, config }, options);
    const watermark = lowWatermark(partitionRecords(entries).values());
    if (watermark === undefined) {
      return true;
    }
    const transactions = [{ changes: entries.map((entry) => ({ ...entry, expect: 0 })) }];
    const group = { name, createdMs };
    const { versions } = await this.#call(methods.writeCheckpoints, { group, transactions }, options, true);
    if (versions[0] === 0) {
      return false;
    }
    await source.pin(stream, name, watermark);
    return true;
  }

  /** `before` is the text of its settings. */
  async #find(
    name: string,
    options: CallOptions,
  ): Promise<{ readonly group: GroupSummary; readonly before: string; readonly nowMs: number }> {
    const { groups, nowMs } = await this.#call(methods.list, { name }, options);
    const stored = groups[0] as (typeof groups)[number];
    return { group: summaryOf(stored), before: stored.config, nowMs };
  }

  async #standing(name: string, options: CallOptions): Promise<Standing> {
    const { group, nowMs } = await this.#find(name, options);
    return { nowMs, live: group.members.map(({ taskId }) => taskId), config: group.config, problems: group.problems };
  }

  /** Keeps the backend open while somebody reads. Following outlasts outages, and its signal is its usual end. */
  async *#reading<T>(
    group: GroupDefinition,
    options: GroupCallOptions & { readonly follow?: boolean | undefined },
    read: (backend: OpenBackend, attempts: Attempts) => AsyncIterable<T>,
  ): AsyncGenerator<T, void, undefined> {
    const { core } = this.#calls;
    const { signal, follow = false } = options;
    const over = new AbortController();
    const forget = signal && onAbort(signal, () => over.abort(signal.reason));
    const isFinal = (error: unknown, failingMs: number): boolean =>
      !follow || isRefusal(error) || failingMs > OUTAGE_MS;
    let backend: OpenBackend | undefined;
    try {
      signal?.throwIfAborted();
      backend = await openBackend(core, group, options, over.signal);
      yield* read(backend, { env: core.env, signal: over.signal, what: 'follow the group', isFinal });
    } catch (error) {
      if (!(follow && signal?.aborted === true)) {
        throw error;
      }
    } finally {
      forget?.();
      over.abort(STOPPED);
      await backend?.kafka?.close();
    }
  }

  #call<Request, Reply>(
    method: UnaryMethod<Request, Reply>,
    request: NoInfer<Request>,
    options: CallOptions,
    once = false,
  ): Promise<Reply> {
    return this.#calls.call(method, request, options, { once, known: KNOWN });
  }

  async #using<T>(
    group: GroupDefinition,
    options: GroupCallOptions,
    use: (backend: OpenBackend) => Promise<T>,
  ): Promise<T> {
    const backend = await openBackend(this.#calls.core, group, options, options.signal);
    try {
      return await use(backend);
    } finally {
      await backend.kafka?.close();
    }
  }
}
