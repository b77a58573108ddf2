/**
 * How a long-running command is told to stop: Ctrl-C, SIGTERM, the end of its terminal, a message of the process that
 * started it, or that process going away. The same channel tells the parent when the command is ready.
 */
import type { ChildProcess } from 'node:child_process';
import { isatty } from 'node:tty';

/** From a parent to its child. */
export interface StopMessage {
  readonly type: 'stop';
  /** Move leaders to other stores first. */
  readonly graceful: boolean;
}

/** From a parent to its child: a signal that reached the parent. */
export interface SignalMessage {
  readonly type: 'signal';
  readonly signal: NodeJS.Signals;
}

/** From a child to its parent. */
export interface ReadyMessage {
  readonly type: 'ready';
  readonly address: string;
  readonly statusAddress: string | undefined;
  /** PD's port for TiKV's transactional clients. */
  readonly txnAddress?: string | undefined;
  readonly dashboardUrl?: string | undefined;
  /** 0 for the placement service. */
  readonly storeId: number;
}

/** From a child to its parent, before it ends: the cluster has removed it for good, so starting it again is in vain. */
export interface RemovedMessage {
  readonly type: 'removed';
}

export interface StopRequest {
  readonly graceful: boolean;
  /** For a log line. */
  readonly reason: string;
}

const hasType = (message: unknown, type: string): boolean =>
  (message as { type?: unknown } | null | undefined)?.type === type;

export const isReadyMessage = (message: unknown): message is ReadyMessage => hasType(message, 'ready');
export const isRemovedMessage = (message: unknown): message is RemovedMessage => hasType(message, 'removed');
const isStopMessage = (message: unknown): message is StopMessage => hasType(message, 'stop');
const isSignalMessage = (message: unknown): message is SignalMessage => hasType(message, 'signal');

/** A child that has just exited needs no message, so a failure is ignored. */
export function sendToChild(child: ChildProcess, message: StopMessage | SignalMessage): void {
  if (child.connected) {
    child.send(message, () => undefined);
  }
}

/** Standard input, output and errors, as far as they are a terminal. */
const terminals = (): readonly number[] => [0, 1, 2].filter((descriptor) => isatty(descriptor));

/**
 * Lets a process whose terminal goes end by SIGHUP, once it has finished in order: at a regular end Node restores the
 * state of the terminal, and aborts with a core dump if that is gone.
 */
export function survivesTerminal(): void {
  const before = terminals();
  process.once('exit', () => {
    if (terminals().length < before.length) {
      process.removeAllListeners('SIGHUP');
      process.kill(process.pid, 'SIGHUP');
    }
  });
}

/** Collects requests to stop; the second one asks for haste. */
export class StopRequests {
  readonly #waiters: ((request: StopRequest) => void)[] = [];
  readonly #arrived: StopRequest[] = [];
  readonly #removers: (() => void)[] = [];
  /** Requests handed out or waited for. */
  #taken = 0;

  /** Signals by the way they came. A supervisor may tell every process of a service, and the parent passes it on, too. */
  readonly #signals = { direct: 0, forwarded: 0 };

  /**
   * @param interrupted aborts at Ctrl-C
   * @param onHangup the terminal, if there was one, is not the reason to run: SIGHUP asks for fresh log files
   */
  constructor(interrupted: AbortSignal, onHangup: () => void = () => undefined) {
    const onSignal = (name: string, way: 'direct' | 'forwarded'): void => {
      const before = Math.max(this.#signals.direct, this.#signals.forwarded);
      this.#signals[way]++;
      if (this.#signals[way] > before) {
        this.#arrive({ graceful: this.#arrived.length === 0, reason: name });
      }
    };
    const hasTerminal = terminals().length > 0;
    survivesTerminal();
    const onHup = (way: 'direct' | 'forwarded'): void => {
      if (hasTerminal) {
        onSignal('the terminal was closed', way);
      } else {
        onHangup();
      }
    };
    const onInterrupt = (): void => onSignal('SIGINT', 'direct');
    interrupted.addEventListener('abort', onInterrupt, { once: true });
    this.#removers.push(() => interrupted.removeEventListener('abort', onInterrupt));
    this.#listen('SIGTERM', () => onSignal('SIGTERM', 'direct'));
    this.#listen('SIGHUP', () => onHup('direct'));
    if (process.send !== undefined) {
      this.#listen('message', (message) => {
        if (isStopMessage(message)) {
          this.#arrive({ graceful: message.graceful, reason: 'the parent process' });
        } else if (isSignalMessage(message)) {
          if (message.signal === 'SIGHUP') {
            onHup('forwarded');
          } else {
            onSignal(message.signal, 'forwarded');
          }
        }
      });
      this.#listen('disconnect', () => this.#arrive({ graceful: false, reason: 'the parent process exited' }));
    }
  }

  #listen(event: string, listener: (message: unknown) => void): void {
    process.on(event, listener);
    this.#removers.push(() => process.off(event, listener));
  }

  #arrive(request: StopRequest): void {
    this.#arrived.push(request);
    this.#waiters.shift()?.(request);
  }

  /** The first request that was not handed out yet. */
  next(): Promise<StopRequest> {
    const position = this.#taken++;
    const arrived = this.#arrived[position];
    return arrived === undefined ? new Promise((resolve) => this.#waiters.push(resolve)) : Promise.resolve(arrived);
  }

  /** Lets the process end: removes all handlers and the channel to the parent. */
  close(): void {
    for (const remove of this.#removers.splice(0)) {
      remove();
    }
    if (process.connected) {
      process.disconnect?.();
    }
  }
}

/** Tells the parent, if there is one, and waits until the message has left: the process ends behind it. */
export async function announceRemoved(): Promise<void> {
  if (process.connected) {
    const message: RemovedMessage = { type: 'removed' };
    await new Promise((resolve) => process.send?.(message, undefined, {}, resolve));
  }
}

/** Tells the parent, if there is one that listens. */
export function announceReady(message: ReadyMessage): void {
  if (process.connected) {
    process.send?.(message);
  }
}
