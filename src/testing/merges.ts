/** Holds the merges of a test cluster at a phase, and collects the paths that its stores took through them. */
import { InvalidArgumentError } from '../client/core/errors.ts';
import type { PeerMessage } from '../codec/peer-message.ts';
import type { Env } from '../env/env.ts';
import type { Logger } from '../env/log.ts';
import { heldFailpoints, type Hold, type HoldPoints } from '../env/real/failpoint-holds.ts';
import { MERGE_PATH_MESSAGE, type MergePathFields } from '../meta/merge-path.ts';
import { MsgType } from '../raft/types.ts';

/**
 * Where a held merge waits:
 * - `prepare`, `commit`, `rollback`: PrepareMerge, CommitMerge or RollbackMerge is committed, but not applied.
 * - `frozen`: PrepareMerge is applied, and CommitMerge is not proposed. A change of the target now causes a rollback.
 * - `catch-up`: the target has sent CatchUpLogs, and waits for a source that lags.
 * - `snapshot`: a store has accepted a snapshot, but not installed it. This holds an alignment, and a merge by snapshot.
 */
export type MergeHoldPhase = 'prepare' | 'frozen' | 'catch-up' | 'commit' | 'rollback' | 'snapshot';

export const PHASE_POINTS: Readonly<Record<MergeHoldPhase, HoldPoints>> = {
  prepare: { pauseAt: 'apply::before-prepare-merge' },
  frozen: { pauseAt: 'merge::before-commit' },
  'catch-up': { pauseAt: 'apply::before-prepare-merge', reachedAt: 'peer::after-catch-up-logs' },
  commit: { pauseAt: 'apply::before-commit-merge' },
  rollback: { pauseAt: 'apply::before-rollback-merge' },
  snapshot: { pauseAt: 'snapshot::before-install' },
};

export interface MergeHoldOptions {
  /** The number of the only store that waits. Default: all stores. `catch-up` needs a store that does not lead the target. */
  readonly store?: number | undefined;
}

/** A hold that is in force when it is returned. */
export interface TestHold extends Disposable {
  /** Ends the hold. It is idempotent. */
  release(): void;
}

export interface MergeHold extends Disposable {
  /** Resolves when a merge has reached the phase on a held store. Rejects after the cluster's `startTimeoutMs`. */
  reached(): Promise<void>;
  /** Lets the merges continue. It is idempotent. */
  release(): void;
}

/** What one store did in one merge. */
export interface TestMergePath extends MergePathFields {
  /** The number of the store in the test cluster. */
  readonly store: number;
}

type WaitUntil = (failure: string, holds: () => boolean) => Promise<void>;

export class TestMerges {
  readonly paths: TestMergePath[] = [];
  #holds: readonly (Hold & MergeHoldOptions)[] = [];
  readonly #heldLogs = new Set<{ readonly region: number; readonly store: number }>();

  /** Returns an Env in which a store obeys the holds and reports its paths. */
  attach(env: Env, store: number): Env {
    return {
      ...env,
      failpoints: heldFailpoints(() => this.#holds.filter((hold) => (hold.store ?? store) === store)),
      log: this.#observe(env.log, store),
    };
  }

  hold(phase: MergeHoldPhase, store: number | undefined, waitUntil: WaitUntil): MergeHold {
    if (!Object.hasOwn(PHASE_POINTS, phase)) {
      throw new InvalidArgumentError(`a merge has no phase "${phase}"`, {
        hint: `use one of ${Object.keys(PHASE_POINTS).join(', ')}`,
      });
    }
    if (phase === 'catch-up' && store === undefined) {
      throw new InvalidArgumentError('the phase catch-up needs the option store', {
        hint: 'name a store that does not lead the target, because the leader must propose CommitMerge',
      });
    }
    const advice = phase === 'catch-up' ? `; store ${store} must not lead the target` : '';
    return this.holdAt(PHASE_POINTS[phase], store, (holds) =>
      waitUntil(`no merge reached the phase ${phase} in time${advice}`, holds),
    );
  }

  holdLog(region: number, store: number): TestHold {
    const held = { region, store };
    this.#heldLogs.add(held);
    const release = (): void => void this.#heldLogs.delete(held);
    return { release, [Symbol.dispose]: release };
  }

  /** A held log loses only its entries. Heartbeats pass, so that the replica keeps its leader and does not count as down. */
  drops(store: number, { regionId, body }: PeerMessage): boolean {
    return (
      this.#heldLogs.size > 0 &&
      body.type === 'raft' &&
      body.message.type === MsgType.App &&
      [...this.#heldLogs].some((held) => held.store === store && held.region === regionId)
    );
  }

  holdAt(points: HoldPoints, store: number | undefined, wait: (holds: () => boolean) => Promise<void>): MergeHold {
    let isReached = false;
    const onReached = (): void => {
      isReached = true;
    };
    const hold = { ...points, store, onReached };
    this.#holds = [...this.#holds, hold];
    const release = (): void => {
      this.#holds = this.#holds.filter((other) => other !== hold);
    };
    return { reached: () => wait(() => isReached), release, [Symbol.dispose]: release };
  }

  #observe(log: Logger, store: number): Logger {
    return {
      debugEnabled: log.debugEnabled,
      debug: (fields, message) => log.debug(fields, message),
      warn: (fields, message) => log.warn(fields, message),
      error: (fields, message) => log.error(fields, message),
      child: (fields) => this.#observe(log.child(fields), store),
      info: (fields, message) => {
        if (message === MERGE_PATH_MESSAGE) {
          const { source, target, path, entries, missing } = fields as unknown as MergePathFields;
          this.paths.push({ store, source, target, path, entries, missing });
        }
        log.info(fields, message);
      },
    };
  }
}
