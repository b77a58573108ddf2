/** One process of a local cluster: started as a child of this program, watched, stopped. */
import { type ChildProcess, spawn } from 'node:child_process';
import { isReadyMessage, isRemovedMessage, sendToChild, type ReadyMessage } from './control.ts';
import { storeEnvironment } from './thread-pool.ts';

export interface MemberExit {
  readonly code: number | undefined;
  readonly signal: string | undefined;
  /** It was removed from the cluster for good. */
  readonly isRemoved: boolean;
  /** It is set if the process could not be spawned. */
  readonly spawnError?: Error;
}

export interface MemberOptions {
  /** For messages, e.g. `store 2`. */
  readonly name: string;
  /** Command and flags behind the program's name. */
  readonly args: readonly string[];
  /** A line the child wrote to stderr (its log goes elsewhere). */
  readonly onErrorLine: (line: string) => void;
}

export class Member {
  readonly name: string;
  readonly #child: ChildProcess;
  readonly #ready: Promise<ReadyMessage | MemberExit>;
  readonly #exited: Promise<MemberExit>;
  #exit: MemberExit | undefined;
  #isRemoved = false;

  constructor(options: MemberOptions) {
    this.name = options.name;
    this.#child = spawn(process.execPath, [...process.execArgv, process.argv[1] as string, ...options.args], {
      env: memberEnvironment(),
      // Its own process group: Ctrl-C must not reach it, this process stops it in order.
      detached: true,
      stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
    });
    const announced = Promise.withResolvers<ReadyMessage>();
    this.#child.on('message', (message) => {
      if (isReadyMessage(message)) {
        announced.resolve(message);
      } else if (isRemovedMessage(message)) {
        this.#isRemoved = true;
      }
    });
    this.#exited = new Promise((resolve) => {
      const onExit = (exit: MemberExit): void => {
        this.#exit ??= exit;
        resolve(this.#exit);
      };
      this.#child.once('error', (spawnError) =>
        onExit({ code: undefined, signal: undefined, isRemoved: false, spawnError }),
      );
      this.#child.once('close', (code, signal) =>
        onExit({ code: code ?? undefined, signal: signal ?? undefined, isRemoved: this.#isRemoved }),
      );
    });
    this.#ready = Promise.race([announced.promise, this.#exited]);
    let rest = '';
    this.#child.stderr?.setEncoding('utf8').on('data', (text: string) => {
      const lines = `${rest}${text}`.split('\n');
      rest = lines.pop() ?? '';
      for (const line of lines) {
        options.onErrorLine(line);
      }
    });
  }

  /** Resolves with what it announced, or with how it ended instead. */
  ready(): Promise<ReadyMessage | MemberExit> {
    return this.#ready;
  }

  exited(): Promise<MemberExit> {
    return this.#exited;
  }

  /** Passes SIGHUP on: the member opens its log file anew. */
  hangUp(): void {
    sendToChild(this.#child, { type: 'signal', signal: 'SIGHUP' });
  }

  /** Asks it to stop; kills it if that takes longer than `limitMs`. */
  async stop(options: { readonly graceful: boolean; readonly limitMs: number }): Promise<void> {
    if (this.#exit !== undefined) {
      return;
    }
    sendToChild(this.#child, { type: 'stop', graceful: options.graceful });
    const timer = setTimeout(() => this.#child.kill('SIGKILL'), options.limitMs);
    await this.#exited;
    clearTimeout(timer);
  }
}

/** Flags say everything; variables of the parent's own flags must not reach its children. */
function memberEnvironment(): NodeJS.ProcessEnv {
  const kept = Object.entries(process.env).filter(([name]) => !/^BRAID_(?!FAILPOINTS$)[A-Z]/.test(name));
  return storeEnvironment(Object.fromEntries(kept));
}
