/** Runs the effects of a task under one task id, and feeds their completions back as inputs. */
import { AppError } from '../../base/app-error.ts';
import type { StreamInfo } from '../../changestream/index.ts';
import { sleep } from '../../env/clock.ts';
import { syncTopic } from '../backend.ts';
import type { MemberSession, MembershipEvent } from '../membership.ts';
import { beginGroup } from '../origin.ts';
import { type Census, type Claim, removePartition, takeClaim } from '../protocol/claims.ts';
import type { decodeMessage } from '../protocol/message-text.ts';
import { stepTask, TICK_MS } from '../protocol/task.ts';
import type { Task, TaskEffect, TaskInput } from '../protocol/task-state.ts';
import type { Sink } from '../sink.ts';
import type { TaskOptions } from '../task-options.ts';
import { Lease } from './lease.ts';
import { Ledger } from './ledger.ts';
import { isRefusal, persist, STOPPED, settlesWithin } from './patience.ts';
import { PartitionReader, type ReaderContext } from './reader.ts';
import { SinkTime } from './sink-time.ts';
import { SyncLink } from './sync-link.ts';
import { SyncReader } from './sync-reader.ts';
import { drawUuid } from './uuid.ts';
import { Watermarks } from './watermarks.ts';

/** How long a task that leaves waits for its sink, and then for its last writes. */
const LEAVE_SINK_MS = 2_000;
const LEAVE_WRITES_MS = 5_000;
const WEIGH_MS = 5_000;
/** Each watermark of a quiet partition costs a read and a checkpoint, so they get rarer as partitions get more. */
const quietWaitMs = (partitions: number): number => Math.min(15_000, Math.max(1_000, partitions * 50));

/** Where a simulation looks at every step, and spares its tasks parsing the same bytes. */
export interface TaskSeams {
  readonly step: typeof stepTask;
  readonly decode?: typeof decodeMessage;
}

export interface LoopOptions extends TaskOptions {
  readonly info: StreamInfo;
  readonly sink: Sink;
  readonly seams: TaskSeams | undefined;
  /** How long the sync topic may be out of reach before the task has joined. */
  readonly syncLimitMs: number;
  readonly afterStep: () => void;
}

type Ending = { readonly type: 'stopped' | 'fenced' } | { readonly type: 'failed'; readonly error: unknown };

export class TaskLoop {
  readonly #task: Task;
  readonly #options: LoopOptions;
  readonly #ending = Promise.withResolvers<Ending>();
  readonly #over = new AbortController();
  readonly #context: ReaderContext;
  readonly #syncReader: SyncReader;
  readonly #link: SyncLink;
  readonly #watermarks: Watermarks;
  readonly #readers = new Map<string, PartitionReader>();
  #inputs: TaskInput[] = [];
  #session: MemberSession | undefined;

  constructor(task: Task, options: LoopOptions) {
    const { env, backend, source, info, sink } = options;
    const { settings } = task;
    const { signal } = this.#over;
    this.#task = task;
    this.#options = options;
    this.#context = {
      env,
      settings,
      source,
      sink,
      stream: info,
      ledger: new Ledger(env, backend.checkpoints, signal),
      lease: new Lease(env, settings),
      sinkTime: new SinkTime(env.clock),
      waitMs: () => quietWaitMs(this.#readers.size),
    };
    this.#watermarks = new Watermarks(this.#context, options.group, signal);
    this.#syncReader = new SyncReader(backend.syncLog, options.seams?.decode);
    const isFinal = (error: unknown, failingMs: number): boolean =>
      isRefusal(error) || (settings.onMembershipLoss === 'stop' && failingMs > settings.sessionTimeoutMs);
    this.#link = new SyncLink(
      backend.syncLog,
      this.#syncReader,
      settings.syncFullStateMaxBytes,
      { env, signal, what: 'reach the sync topic', isFinal },
      (error) => (isRefusal(error) ? this.#ending.resolve({ type: 'failed', error }) : this.#post({ type: 'expired' })),
    );
  }

  /** Settles when the task has left the group: it was stopped or fenced, or has failed. */
  async run(): Promise<void> {
    this.#watch(this.#sync());
    this.#watch(this.#every(TICK_MS, () => this.#tick()));
    this.#watch(
      this.#every(this.#task.settings.checkpointMs, () => this.#readers.forEach((reader) => reader.checkpoint())),
    );
    if (this.#task.settings.load === 'bytes') {
      this.#watch(this.#every(WEIGH_MS, () => this.#weigh()));
    }
    const ending = await this.#ending.promise;
    if (ending.type !== 'fenced') {
      await this.#handOver();
    }
    this.#over.abort(STOPPED);
    this.#readers.forEach((reader) => reader.abandon());
    await this.#try('leave the group', this.#session?.leave());
    if (ending.type === 'failed') {
      throw ending.error;
    }
  }

  stop(): void {
    this.#ending.resolve({ type: 'stopped' });
  }

  async #sync(): Promise<void> {
    const { env, group, syncLimitMs } = this.#options;
    const { signal } = this.#over;
    const messages = await persist(
      {
        env,
        signal,
        what: 'read the sync topic',
        isFinal: (error, failingMs) => isRefusal(error) || failingMs > syncLimitMs,
      },
      () => this.#syncReader.catchUp(signal),
    ).catch((cause: unknown) => {
      throw isRefusal(cause)
        ? cause
        : new AppError('Unavailable', `the sync topic of group ${group} cannot be read`, {
            cause,
            hint: 'check that PD, or the brokers of the group, can be reached',
          });
    });
    this.#post({ type: 'messages', messages });
    this.#post({ type: 'synced' });
    await this.#link.follow((more) => this.#post({ type: 'messages', messages: more }));
  }

  async #handOver(): Promise<void> {
    const { clock, log } = this.#options.env;
    this.#inputs.push({ type: 'leave' });
    this.#step();
    const readers = [...this.#readers.values()];
    readers.forEach((reader) => reader.release());
    await settlesWithin(clock, LEAVE_SINK_MS, Promise.allSettled(readers.map(({ ended }) => ended)));
    if (
      !(await settlesWithin(
        clock,
        LEAVE_WRITES_MS,
        Promise.all([this.#link.flush(), ...readers.map((reader) => reader.flush())]),
      ))
    ) {
      log.warn({}, 'the last positions may not be stored; some changes will then be delivered again');
    }
  }

  #tick(): void {
    this.#post({ type: 'tick' });
    this.#readers.forEach((reader) => reader.tick());
    if (this.#task.phase === 'ACTIVE' && this.#task.leadership !== undefined) {
      this.#watch(this.#watermarks.attend());
    }
  }

  #weigh(): void {
    const bytesPerSecond = new Map<string, number>();
    for (const [token, reader] of this.#readers) {
      const rate = reader.takeRate(WEIGH_MS / 2);
      if (rate !== undefined) {
        bytesPerSecond.set(token, rate);
      }
    }
    this.#post({ type: 'traffic', bytesPerSecond });
  }

  #post(input: TaskInput): void {
    if (!this.#over.signal.aborted && this.#inputs.push(input) === 1) {
      this.#options.env.clock.defer(() => this.#step(), 'group-step');
    }
  }

  #step(): void {
    const { env, seams, afterStep } = this.#options;
    const inputs = this.#inputs;
    this.#inputs = [];
    try {
      for (const effect of (seams?.step ?? stepTask)(this.#task, inputs, env.clock.monoMs(), env.clock.wallMs())) {
        this.#perform(effect);
      }
      afterStep();
    } catch (error) {
      this.#ending.resolve({ type: 'failed', error });
    }
    if (this.#task.phase === 'FENCED') {
      this.#ending.resolve({ type: 'fenced' });
    }
  }

  #perform(effect: TaskEffect): void {
    const { env, backend } = this.#options;
    const { ledger } = this.#context;
    switch (effect.type) {
      case 'join': {
        const { sessionTimeoutMs, heartbeatMs } = this.#task.settings;
        const { generation } = this.#task.cim;
        this.#session = backend.membership.join({
          taskID: this.#task.taskID,
          sessionTimeoutMs,
          heartbeatMs,
          onEvent: (event) => this.#onMembership(event, generation),
        });
        return;
      }
      case 'send':
        return this.#link.send(effect.message);
      case 'claim':
        return this.#complete(
          ledger
            .run(takeClaim(effect.claim, effect.generation))
            .then((record) => ({ type: 'claimed', token: effect.claim.token, record })),
        );
      case 'read':
        return this.#complete(this.#read(effect.claim));
      case 'release':
        return this.#readers.get(effect.token)?.release();
      case 'inquire':
        return this.#complete(ledger.inquire(effect.inquiry));
      case 'remove':
        return this.#complete(
          ledger
            .run(removePartition(effect.claim, effect.children))
            .then((isRemoved) => ({ type: 'removal', token: effect.claim.token, isGone: isRemoved !== false })),
        );
      case 'survey':
        return this.#complete(this.#survey(effect.census));
      case 'evict':
        env.log.warn({ taskID: effect.member.taskID, reason: effect.reason }, 'evicting a task');
        return this.#watch(this.#try('evict a task', this.#session?.evict(effect.member.memberId, effect.generation)));
      case 'truncate':
        return this.#watch(this.#try('truncate the sync topic', backend.syncLog.truncateBefore(effect.before)));
    }
  }

  /** @param pastGeneration that of the last epoch before the task joined */
  #onMembership(event: MembershipEvent, pastGeneration: number): void {
    if (event.type === 'alive') {
      this.#context.lease.renew(event.sentMs);
    } else if (event.type === 'failed') {
      this.#ending.resolve(event);
    } else if (event.type === 'joined' && event.generation <= pastGeneration) {
      // Every epoch of this group would be ignored as an old one.
      const error = new AppError(
        'ClusterMismatch',
        `${syncTopic(this.#options.group)} has the epochs of another group`,
        { hint: 'choose another name for the group, or delete the topic if it is unused' },
      );
      this.#ending.resolve({ type: 'failed', error });
    } else {
      this.#post(event);
    }
  }

  async #read(claim: Claim): Promise<TaskInput> {
    const reader = new PartitionReader(this.#context, claim);
    this.#readers.set(claim.token, reader);
    const end = await reader.ended;
    this.#readers.delete(claim.token);
    return end;
  }

  async #survey(census: Census): Promise<TaskInput> {
    const { env, backend, info } = this.#options;
    const { generation } = census;
    await persist({ env, signal: this.#over.signal, what: 'find the first partitions', isFinal: isRefusal }, () =>
      beginGroup(backend.checkpoints, this.#options, info, generation),
    );
    return {
      type: 'surveyed',
      generation,
      records: await this.#context.ledger.survey(census),
      syncEpoch: drawUuid(env.rng),
    };
  }

  async #every(periodMs: number, run: () => void): Promise<void> {
    for (;;) {
      await sleep(this.#options.env.clock, periodMs, 'group-tick', this.#over.signal);
      run();
    }
  }

  /** For calls whose failure time mends. */
  async #try(what: string, call: Promise<void> | undefined): Promise<void> {
    await call?.catch((cause: unknown) => this.#options.env.log.warn({ cause }, `cannot ${what}`));
  }

  #complete(work: Promise<TaskInput>): void {
    this.#watch(work.then((input) => this.#post(input)));
  }

  /** The first failure ends the task; what is aborted behind its end goes unheard. */
  #watch(work: Promise<unknown>): void {
    work.catch((error: unknown) => this.#ending.resolve({ type: 'failed', error }));
  }
}
