/** The network of a run: where machines listen, how they reach each other, and what can go wrong on the way. */
import type { Rng } from '../../src/env/rng.ts';

/** The machine of all clients. */
export const CLIENTS = 'clients';

/** Bytes on their way from one machine to another. With `caller`, which needs proxies, only on connections that this machine has opened. */
export type Direction = readonly [from: string, to: string, caller?: string];

export type Disturbance =
  /** Nothing arrives. */
  | { readonly type: 'cut' }
  /** Nothing arrives until it is over, and then everything. */
  | { readonly type: 'stall' }
  | { readonly type: 'delay'; readonly ms: number }
  | { readonly type: 'drip'; readonly bytesPerSecond: number }
  /** With this chance for each piece, its connection is reset instead, or one of its bits is flipped. A chance of 1 also resets idle connections. */
  | { readonly type: 'reset' | 'flip'; readonly chance: number; readonly rng: Rng };

/** What a disturbance was seen to do. */
export interface Toll {
  readonly count: number;
  readonly of: string;
}

export interface Network {
  addressOf(machine: string): string;
  /** Stands before a command that is to run on the machine. */
  prefixOf(machine: string): readonly string[];
  /** What the machine dials in place of an address. */
  detoursOf(machine: string): Readonly<Record<string, string>>;
  /** One at a time. @returns what heals it */
  disturb(directions: readonly Direction[], disturbance: Disturbance): () => Toll;
}

export const oneWay = (from: readonly string[], to: readonly string[]): Direction[] =>
  from.flatMap((a) => to.filter((b) => a !== b).map((b): Direction => [a, b]));

export const bothWays = (some: readonly string[], others: readonly string[]): Direction[] => [
  ...oneWay(some, others),
  ...oneWay(others, some),
];

/** Both directions of the connections that the callers open to a machine. Its own connections are not among them. */
export const callsTo = (callee: string, callers: readonly string[]): Direction[] =>
  oneWay(callers, [callee]).flatMap(([caller]): Direction[] => [
    [caller, callee, caller],
    [callee, caller, caller],
  ]);
