/** How much each task has to read, and who should get more. */
import { crc32 } from 'node:zlib';
import { KIB } from '../../base/units.ts';
import { openOffers } from './merge-state.ts';
import { type Holding, isInProgress, type TaskState } from './message.ts';

/** So many bytes a second weigh as much as one more partition. */
const WEIGHT_BYTES: number = 4 * KIB;
/** Traffic wavers, so a move has to relieve a task of this part of it. */
const RELIEF_MIN = 0.2;

export const weightOf = (holding: Holding): number => (isInProgress(holding) ? (holding.weight ?? 1) : 0);

/** By token, of the partitions that are weighed. */
export const weightsIn = (states: ReadonlyMap<string, TaskState>): Map<string, number> =>
  new Map(
    [...states.values()]
      .flatMap(({ data = {}, share = {} }) => [...Object.entries(share), ...Object.entries(data)])
      .flatMap(([token, { weight }]) => (weight === undefined ? [] : [[token, weight] as const])),
  );

/** Goes half the way to what was measured, and ignores small changes: each new weight costs a message. */
export function nextWeight(weight: number, bytesPerSecond: number): number {
  const change = 1 + Math.floor(bytesPerSecond / WEIGHT_BYTES) - weight;
  return Math.abs(change) > weight / 4 ? weight + Math.sign(change) * Math.ceil(Math.abs(change) / 2) : weight;
}

/** By task id: the weight of the partitions that it owns or is offered. */
export type Loads = Map<string, number>;

export function addLoad(loads: Loads, taskID: string, amount: number): void {
  const load = loads.get(taskID);
  if (load !== undefined) {
    loads.set(taskID, load + amount);
  }
}

export function loadsOf(members: readonly string[], states: ReadonlyMap<string, TaskState>): Loads {
  const loads: Loads = new Map(
    members.map((taskID) => [
      taskID,
      Object.values(states.get(taskID)?.data ?? {}).reduce((sum, one) => sum + weightOf(one), 0),
    ]),
  );
  for (const { offer } of openOffers(states)) {
    addLoad(loads, offer.to, weightOf(offer));
  }
  return loads;
}

const tasksWith = (loads: Loads, load: number): string[] =>
  [...loads.keys()].filter((taskID) => loads.get(taskID) === load);

export const byHash = (tasks: readonly string[], token: string): string => tasks[crc32(token) % tasks.length] as string;

/** The token decides among equals, so that tasks which share at the same moment do not all choose the same one. */
export const mostUnderloaded = (loads: Loads, token: string): string =>
  byHash(tasksWith(loads, Math.min(...loads.values())), token);

/** Partitions that a task could give away, those that it has had longest first. */
export type Movable = (readonly [token: string, weight: number])[];

/** The one that brings two tasks `gap` apart nearest to each other, or -1. */
function bestMove(movable: Movable, gap: number): number {
  const traffic = movable.reduce((sum, [, weight]) => sum + weight - 1, 0);
  const heaviest = gap - Math.max(1, traffic * RELIEF_MIN);
  let [best, left] = [-1, gap];
  movable.forEach(([, weight], i) => {
    if (weight <= heaviest && Math.abs(gap - 2 * weight) < left) {
      [best, left] = [i, Math.abs(gap - 2 * weight)];
    }
  });
  return best;
}

/**
 * What `me` has to give away, as targets by token. Without weights, no two loads then differ by more than one. Every task
 * works out the moves of all and makes its own, so a newcomer gets its whole share in one round.
 */
export function surplusMoves(before: Loads, me: string, movableOf: (taskID: string) => Movable): Map<string, string> {
  const tasks = [...before].map(([taskID, load]): { taskID: string; load: number; movable?: Movable } => ({
    taskID,
    load,
  }));
  const moves = new Map<string, string>();
  for (let givers = tasks; givers.length > 0;) {
    const from = givers.reduce((a, b) => (b.load > a.load ? b : a));
    const to = tasks.reduce((a, b) => (b.load < a.load ? b : a));
    if (from.load - to.load < 2) {
      break;
    }
    from.movable ??= movableOf(from.taskID);
    const at = bestMove(from.movable, from.load - to.load);
    if (at < 0) {
      givers = givers.filter((giver) => giver !== from);
      continue;
    }
    const [token, weight] = from.movable.splice(at, 1)[0] as Movable[number];
    from.load -= weight;
    to.load += weight;
    if (from.taskID === me) {
      moves.set(token, to.taskID);
    }
  }
  return moves;
}
