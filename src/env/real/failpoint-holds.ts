/** Failpoints that a test pauses and releases while the store runs, from the same process or from its parent. */
import type { FailpointName } from '../failpoint-names.ts';
import type { FailpointAction, Failpoints } from '../failpoints.ts';

export interface HoldPoints {
  readonly pauseAt: FailpointName;
  /** The failpoint at which the hold counts as reached. Default: `pauseAt`. */
  readonly reachedAt?: FailpointName;
}

export interface Hold extends HoldPoints {
  /** It is called at every hit, and a paused step is tried repeatedly. */
  readonly onReached: () => void;
}

/** @param holds returns the holds that are currently in force */
export function heldFailpoints(holds: () => Iterable<Hold>): Failpoints {
  return {
    hit(name: FailpointName): FailpointAction | undefined {
      let action: FailpointAction | undefined;
      for (const { pauseAt, reachedAt = pauseAt, onReached } of holds()) {
        if (name === reachedAt) {
          onReached();
        }
        if (name === pauseAt) {
          action = { type: 'pause' };
        }
      }
      return action;
    },
  };
}

/** From the parent: replaces all holds. */
export interface HoldRequest {
  readonly type: 'hold';
  readonly id: number;
  readonly holds: readonly HoldPoints[];
}

/** To the parent: sent when the request is in force, and again whenever another of its holds is reached. */
export interface HoldStatus {
  readonly type: 'holding';
  readonly id: number;
  /** The `pauseAt` of each hold that was reached. */
  readonly reached: readonly FailpointName[];
}

/** Lets the parent process set the holds, over the IPC channel of Node.js. */
export function parentFailpoints(): Failpoints {
  let holds: readonly Hold[] = [];
  process.on('message', (request: HoldRequest) => {
    if (request.type !== 'hold') {
      return;
    }
    const reached: FailpointName[] = [];
    const status: HoldStatus = { type: 'holding', id: request.id, reached };
    const report = (): void => void process.send?.(status, undefined, {}, () => undefined);
    holds = request.holds.map((points) => ({
      ...points,
      onReached: (): void => {
        if (!reached.includes(points.pauseAt)) {
          reached.push(points.pauseAt);
          report();
        }
      },
    }));
    report();
  });
  return heldFailpoints(() => holds);
}
