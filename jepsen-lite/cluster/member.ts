/** A store or a placement member as a machine: an address, a disk, a clock and a program. */
import { isReadyMessage } from '../../src/cli/run/control.ts';
import type { HoldPoints, HoldRequest, HoldStatus } from '../../src/env/real/failpoint-holds.ts';
import type { Network } from '../network/network.ts';
import { demand } from '../run/waiting.ts';
import type { Disk } from './disk.ts';
import { logFileOf } from './logs.ts';
import { Service } from './service.ts';

export const NODE: readonly string[] = [process.execPath, '--import', new URL('./preload.js', import.meta.url).href];

export interface MemberOptions {
  readonly name: string;
  readonly args: readonly string[];
  readonly program: string;
  readonly env?: NodeJS.ProcessEnv;
  readonly disk: Disk;
  readonly network: Network;
  /** Of the run. */
  readonly directory: string;
  readonly fail: (error: unknown) => void;
}

export class Member extends Service {
  readonly address: string;
  readonly disk: Disk;
  /** For its next start. */
  program: string;
  /** How a placement member without data finds the others. */
  firstArgs: readonly string[] = [];
  /** Its files were tampered with: what it logs is no finding. */
  isDamaged = false;
  storeId = 0;
  readonly #options: MemberOptions;
  #holdId = 0;
  #holding: HoldStatus | undefined;

  constructor(options: MemberOptions) {
    super(options.name, options.fail);
    this.#options = options;
    this.address = options.network.addressOf(options.name);
    this.disk = options.disk;
    this.program = options.program;
  }

  /** Resolves when it serves, or has ended. */
  override async start(env: NodeJS.ProcessEnv = {}): Promise<void> {
    const { name, args, network, directory } = this.#options;
    let isReady = false;
    this.disk.mount();
    this.launch({
      command: [
        ...network.prefixOf(name),
        ...NODE,
        this.program,
        ...args,
        ...this.firstArgs,
        '--addr',
        this.address,
        '--data-dir',
        this.disk.directory,
      ],
      env: {
        UV_THREADPOOL_SIZE: '8',
        JEPSEN_DETOURS: JSON.stringify(network.detoursOf(name)),
        // The network namespaces have addresses that are not loopback.
        BRAID_INSECURE: 'true',
        ...this.disk.env,
        ...this.#options.env,
        ...env,
      },
      logFile: logFileOf(directory, name, this.isDamaged),
      onMessage: (message) => {
        if (isReadyMessage(message)) {
          this.storeId = message.storeId;
          isReady = true;
        } else if ((message as HoldStatus).type === 'holding') {
          this.#holding = message as HoldStatus;
        }
      },
    });
    await demand(`${name} to start`, () => isReady || !this.isRunning);
  }

  /** Replaces the holds of this process, and resolves when they are in force. It needs `BRAID_FAILPOINTS=parent`. */
  async hold(holds: readonly HoldPoints[]): Promise<void> {
    const request: HoldRequest = { type: 'hold', id: ++this.#holdId, holds };
    this.tell(request);
    await demand(`${this.name} to confirm its holds`, () => this.#holding?.id === request.id);
  }

  hasReached({ pauseAt }: HoldPoints): boolean {
    return this.#holding?.reached.includes(pauseAt) === true;
  }

  /** The wall clock of this process, until it ends. */
  setClock(offsetMs: number): void {
    this.tell({ type: 'clock', offsetMs });
  }
}
