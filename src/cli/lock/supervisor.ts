/**
 * The process between `braid lock` and its command; the file to read first. It ends the command before the lock can expire, even if
 * `braid lock` has been stopped or killed.
 *
 * ```text
 * braid lock ── start, deadlines, signals ──► supervisor ──► command and its children
 * (renews the lock) ◄── pid, exit code ────── (own session)  (own session)
 * ```
 */
import { spawn } from 'node:child_process';
import { constants } from 'node:os';
import { type Launch, throughCmd } from './batch-file.ts';
import { HAS_GROUPS, ProcessFamily } from './process-family.ts';
import { SignalRelay } from './signal-relay.ts';

interface Start {
  readonly type: 'start';
  readonly words: readonly string[];
  readonly env: NodeJS.ProcessEnv;
  /** The time between SIGTERM and SIGKILL. */
  readonly graceMs: number;
}

export type Order =
  | Start
  /** The command is killed at this time of {@link systemMs}, unless another deadline arrives. */
  | { readonly type: 'deadline'; readonly atMs: number }
  | { readonly type: 'signal'; readonly signal: NodeJS.Signals }
  | { readonly type: 'terminate' };

export type Outcome =
  | { readonly type: 'exited'; readonly code: number }
  | { readonly type: 'expired' }
  | { readonly type: 'not-started'; readonly message: string };

export type Report =
  | Outcome
  | { readonly type: 'started'; readonly pid: number }
  /** The command has exited, but this process has not. */
  | { readonly type: 'outlived'; readonly pid: number };

export const FORWARDED = ['SIGINT', 'SIGTERM', 'SIGQUIT', 'SIGUSR2'] as const;
/** The command's streams follow the IPC channel. As the supervisor's own, Node would reset their terminal when it exits. */
const COMMAND_STDERR = 6;
const COMMAND_STDIO = [4, 5, COMMAND_STDERR];
/** Shells report the death by a signal as this plus the signal's number. */
const SIGNALED = 128;
const OUTLIVED_NOTE_MS = 1_000;

/** A monotonic time that all processes of the machine share. */
export const systemMs = (): number => Number(process.hrtime.bigint() / 1_000_000n);

const report = (message: Report): Promise<unknown> => new Promise((resolve) => process.send?.(message, resolve));

class Supervisor {
  #family: ProcessFamily | undefined;
  #graceMs = 0;
  #deadlineMs = 0;
  #timer: NodeJS.Timeout | undefined;
  #hasExpired = false;
  readonly #relay = new SignalRelay((signal) => this.#family?.signal(signal));

  /** A command that has not started yet cannot have received the signal. */
  onSignal(signal: NodeJS.Signals): void {
    if (this.#family !== undefined) {
      this.#relay.noteReceived(signal);
    }
  }

  obey(order: Order): void {
    switch (order.type) {
      case 'start':
        void this.#run(order)
          .catch(({ message }: Error): Outcome => ({ type: 'not-started', message }))
          .then(report)
          .then(() => process.exit());
        return;
      case 'deadline':
        this.#setDeadline(order.atMs);
        return;
      case 'signal':
        this.#relay.forward(order.signal);
        return;
      case 'terminate':
        this.#family?.signal('SIGTERM');
        this.#setDeadline(Math.min(this.#deadlineMs, systemMs() + this.#graceMs));
    }
  }

  #setDeadline(atMs: number): void {
    this.#deadlineMs = atMs;
    clearTimeout(this.#timer);
    const expire = (): void => {
      if (this.#deadlineMs === atMs) {
        this.#hasExpired = true;
        this.#family?.signal('SIGKILL');
      }
    };
    // After a pause of this process, its timers run before it reads the deadlines that have arrived meanwhile.
    this.#timer = setTimeout(() => setImmediate(expire), Math.max(0, atMs - systemMs()));
  }

  async #run({ words: [program = '', ...args], env, graceMs }: Start): Promise<Outcome> {
    if (systemMs() >= this.#deadlineMs) {
      return { type: 'expired' };
    }
    this.#graceMs = graceMs;
    const wanted: Launch = { program, args, env };
    const { program: file, args: words, ...options } = process.platform === 'win32' ? throughCmd(wanted) : wanted;
    const child = spawn(file, words, { ...options, stdio: COMMAND_STDIO, detached: HAS_GROUPS });
    if (child.pid !== undefined) {
      this.#family = new ProcessFamily(child.pid, COMMAND_STDERR);
      void report({ type: 'started', pid: child.pid });
    }
    const code = await new Promise<number>((resolve, reject) => {
      child.once('exit', (status, signal) => resolve(status ?? SIGNALED + constants.signals[signal as NodeJS.Signals]));
      child.once('error', reject);
    });
    setTimeout(() => {
      const pid = this.#family?.survivor();
      if (pid !== undefined) {
        void report({ type: 'outlived', pid });
      }
    }, OUTLIVED_NOTE_MS);
    await this.#family?.exited();
    return this.#hasExpired ? { type: 'expired' } : { type: 'exited', code };
  }
}

export function supervise(): void {
  const supervisor = new Supervisor();
  // Under its original name, `pkill node` or `pkill -f braid` would look like a signal to all processes, and the command would miss it.
  process.title = 'lock-supervisor';
  for (const signal of [...FORWARDED, 'SIGHUP', 'SIGCONT'] as const) {
    process.on(signal, () => supervisor.onSignal(signal));
  }
  process.on('disconnect', () => supervisor.obey({ type: 'terminate' }));
  if (process.connected) {
    process.on('message', (order: Order) => supervisor.obey(order));
  }
}
