/**
 * Notices a disk that hangs: a write or a read that neither completes nor fails. The process keeps sending heartbeats then, so no
 * follower would start an election, and its Raft groups would take no writes beside a healthy majority.
 */
import type { Engine, WriteFigures } from '../env/engine.ts';
import type { Env } from '../env/env.ts';
import type { Logger } from '../env/log.ts';

/** A write that is pending for so long means a stall. */
export const STALL_MS = 5_000;
/** The stall is over when no write has been pending for {@link SLOW_MS} during {@link RECOVERY_MS}. */
const SLOW_MS = 1_000;
export const RECOVERY_MS = 2_000;

/** A process that is asked to stop waits so long for one write. */
export const STOP_HANG_MS = 8_000;

export interface DiskStall {
  readonly reason: string;
  /** Monotonic time at which the write began that hung first. */
  readonly sinceMs: number;
}

export class DiskWatch {
  readonly #log: Logger;
  #stall: DiskStall | undefined;
  /** For how long this process has seen slow writes while it was running. One that was paused finds an old write, too. */
  #observedMs = 0;
  #slowAtMs = 0;
  #read: object | undefined;
  #readSeenMs = 0;

  constructor(log: Logger) {
    this.#log = log;
  }

  get stall(): DiskStall | undefined {
    return this.#stall;
  }

  /** @returns whether a stall began or ended */
  tick(nowMs: number, writes: Pick<WriteFigures, 'pendingMs'> | undefined, oldestRead?: object): boolean {
    if (oldestRead === undefined || oldestRead !== this.#read) {
      this.#read = oldestRead;
      this.#readSeenMs = nowMs;
    }
    const writeMs = writes?.pendingMs ?? 0;
    const pendingMs = Math.max(writeMs, nowMs - this.#readSeenMs);
    if (pendingMs >= SLOW_MS) {
      this.#observedMs += Math.min(nowMs - this.#slowAtMs, SLOW_MS);
      this.#slowAtMs = nowMs;
    } else {
      this.#observedMs = 0;
    }
    if (this.#stall === undefined && pendingMs >= STALL_MS && this.#observedMs >= STALL_MS) {
      const reason = `the disk is stalled: a ${writeMs >= STALL_MS ? 'write' : 'read'} did not complete within ${STALL_MS / 1000} s`;
      this.#stall = { reason, sinceMs: nowMs - pendingMs };
      this.#log.error(
        { pendingMs: Math.round(pendingMs) },
        'the disk is stalled: this process gives up its leadership and takes none until the disk responds again',
      );
      return true;
    }
    if (this.#stall !== undefined && nowMs - this.#slowAtMs >= RECOVERY_MS) {
      this.#log.info({ stalledMs: Math.round(this.#slowAtMs - this.#stall.sinceMs) }, 'the disk is no longer stalled');
      this.#stall = undefined;
      return true;
    }
    return false;
  }
}

/** Waits for an orderly stop. A stop that waits for a hanging write would never end, so the process is ended instead. */
export async function unlessDiskHangs(
  env: Pick<Env, 'clock' | 'abort'>,
  engine: () => Pick<Engine, 'writes'>,
  stopping: Promise<void>,
): Promise<void> {
  const check = (): void => {
    const pendingMs = engine().writes?.pendingMs ?? 0;
    if (pendingMs >= STOP_HANG_MS) {
      env.abort(
        'storage',
        `the database cannot be closed: a write has been pending for ${Math.round(pendingMs / 1000)} s`,
      );
    }
    timer = env.clock.setTimer(SLOW_MS, check, 'stop-check');
  };
  let timer = env.clock.setTimer(SLOW_MS, check, 'stop-check');
  try {
    await stopping;
  } finally {
    env.clock.clearTimer(timer);
  }
}
