/** Runs a command through the supervisor, and tells it about signals and about the time that the lock has left. */
import { type ChildProcess, spawn } from 'node:child_process';
import { onAbort } from '../../base/abort.ts';
import { Lock } from '../../client/coordination/lock.ts';
import { LeaseLostError } from '../../client/core/errors.ts';
import { UsageError } from '../failure.ts';
import { survivesTerminal } from '../run/control.ts';
import type { Session } from '../session.ts';
import { HAS_GROUPS, ProcessFamily, signalGroup } from './process-family.ts';
import { FORWARDED, type Order, type Outcome, type Report, systemMs } from './supervisor.ts';

/** The lock's signal aborts a fifth of the TTL before the lock can expire. The command gets half of that time to exit. */
const GRACE_SHARE = 0.1;

export interface LockedCommand {
  readonly words: readonly string[];
  readonly ttlMs: number;
  readonly forwardsHangup: boolean;
}

class LockedRun {
  readonly #session: Session;
  readonly #lock: Lock;
  readonly #command: LockedCommand;
  readonly #graceMs: number;
  #supervisor: ChildProcess | undefined;
  #pid: number | undefined;

  constructor(session: Session, lock: Lock, command: LockedCommand) {
    this.#session = session;
    this.#lock = lock;
    this.#command = command;
    this.#graceMs = GRACE_SHARE * command.ttlMs;
  }

  /** Resolves when no process of the command is left. The outcome is undefined if the supervisor has died. */
  async run(): Promise<Outcome | undefined> {
    const listeners = Object.entries(this.#listeners());
    listeners.forEach(([event, listener]) => process.on(event, listener));
    const timer = setInterval(() => this.#sendDeadline(), this.#graceMs / 2);
    const forget = onAbort(this.#lock.signal, () => this.#send({ type: 'terminate' }));
    try {
      const outcome = await this.#supervise();
      if (outcome === undefined && this.#pid !== undefined) {
        const family = new ProcessFamily(this.#pid, process.stderr.fd);
        family.signal('SIGKILL');
        await family.exited();
      }
      return outcome;
    } finally {
      forget();
      clearInterval(timer);
      listeners.forEach(([event, listener]) => process.off(event, listener));
    }
  }

  #listeners(): Record<string, () => void> {
    const forward = (signal: NodeJS.Signals) => (): void => this.#send({ type: 'signal', signal });
    return {
      ...Object.fromEntries(FORWARDED.map((signal) => [signal, forward(signal)])),
      ...(this.#command.forwardsHangup && { SIGHUP: forward('SIGHUP') }),
      // A second Ctrl-C makes this process exit immediately.
      exit: forward('SIGKILL'),
      ...(HAS_GROUPS && {
        // The kernel discards SIGTSTP for a process group that has no parent in its session.
        SIGTSTP: () => this.#send({ type: 'signal', signal: 'SIGSTOP' }, () => process.kill(process.pid, 'SIGSTOP')),
        SIGCONT: () => forward(this.#lock.signal.aborted ? 'SIGKILL' : 'SIGCONT')(),
        SIGWINCH: () => this.#pid !== undefined && signalGroup(this.#pid, 'SIGWINCH'),
      }),
    };
  }

  #supervise(): Promise<Outcome | undefined> {
    const { io, printer } = this.#session;
    const supervisor = spawn(process.execPath, [...process.execArgv, process.argv[1] as string, '__supervise'], {
      stdio: ['ignore', 'ignore', 'ignore', 'ipc', 0, 1, 2],
      detached: HAS_GROUPS,
    });
    this.#supervisor = supervisor;
    const env = { ...io.env, BRAID_LOCK_TOKEN: String(this.#lock.token) };
    this.#sendDeadline();
    this.#send({ type: 'start', words: this.#command.words, env, graceMs: this.#graceMs });
    return new Promise((resolve) => {
      supervisor.on('error', ({ message }) => resolve({ type: 'not-started', message }));
      supervisor.on('close', () => resolve(undefined));
      supervisor.on('message', (report: Report) => {
        if (report.type === 'started') {
          this.#pid = report.pid;
        } else if (report.type === 'outlived') {
          const action = this.#lock.signal.aborted ? 'waiting' : 'keeping the lock';
          void printer.note(`the command has exited; ${action} while its process ${report.pid} is running`);
        } else {
          resolve(report);
        }
      });
    });
  }

  #sendDeadline(): void {
    if (!this.#lock.signal.aborted) {
      this.#send({ type: 'deadline', atMs: systemMs() + Lock.leftMs(this.#lock) + this.#graceMs });
    }
  }

  /** With a callback, a supervisor that has exited causes no error event. */
  #send(order: Order, onSent: () => void = () => {}): void {
    this.#supervisor?.send(order, onSent);
  }
}

/** Returns the exit code of the command. */
export async function runLocked(session: Session, lock: Lock, command: LockedCommand): Promise<number> {
  const [program] = command.words;
  survivesTerminal();
  lock.signal.throwIfAborted();
  const outcome = await new LockedRun(session, lock, command).run();
  lock.signal.throwIfAborted();
  switch (outcome?.type) {
    case 'exited':
      return outcome.code;
    case 'expired':
      throw new LeaseLostError(`${program} was killed, because the lock was not renewed in time`);
    case 'not-started':
      throw new UsageError(
        `${program} cannot be started: ${outcome.message}`,
        'check its path; no shell interprets the command',
      );
    case undefined:
      throw new LeaseLostError(`${program} was killed, because the process that supervised it has died`, {
        hint: 'check what the command has done, then run it again',
      });
  }
}
