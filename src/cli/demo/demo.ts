/**
 * `braid dev --demo`: a small shop that keeps a cluster busy. Visitors are meant to pause regions and kill stores, so
 * every part goes on after a failure, and says so if the failure lasts.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { briefOf } from '../../client/core/errors.ts';
import type { Braid } from '../../client/kv/kv.ts';
import type { ConnectOptions } from '../../client/core/options.ts';
import { connect } from '../../client/real.ts';
import { declare, fill } from './fill.ts';
import { GROUP, openStream, PACKERS, pack } from './packers.ts';
import { reshape } from './reshape.ts';
import { keyOf, moveStock, prefixOf, ROWS, write } from './shop.ts';

const BEAT_MS = 200;
const RESHAPE_MS = 4_000;
/** For the tasks to leave their group. */
const FAREWELL_MS = 2_000;
const AGAIN_MS = 1_000;
/** A region that is busy with something else refuses once or twice. */
const FAILURES_UNTOLD = 3;
/** Writers of orders skip so many rows, which takes their heat through all of them in under three minutes. */
const ORDER_STRIDE = 5;

const below = (limit: number): number => Math.floor(Math.random() * limit);

const VISITORS: Readonly<Record<string, (db: Braid, beat: number) => Promise<unknown>>> = {
  'write orders': (db, beat) =>
    write(
      db,
      'order',
      [0, 1].map((i) => ROWS.order + (2 * beat + i) * ORDER_STRIDE),
    ),
  'write carts': (db) => write(db, 'cart', [below(100_000)]),
  'move stock': (db) => moveStock(db, below(ROWS.stock), below(ROWS.stock)),
  read: (db, beat) =>
    db.getMany([
      keyOf('customer', below(ROWS.customer)),
      // Interest in products comes in waves.
      ...Array.from({ length: Math.round(3 + 3 * Math.sin(beat / 40)) }, () => keyOf('product', below(ROWS.product))),
    ]),
};

export interface Demo {
  /** Resolves when the rows are there, or when it was said why they are not yet. */
  readonly begun: Promise<void>;
  stop(): Promise<void>;
}

export async function startDemo(options: ConnectOptions, say: (line: string) => void): Promise<Demo> {
  const db = await connect({ ...options, name: 'demo', lazy: true });
  const admin = db.admin();
  const stopped = new AbortController();
  const { promise: begun, resolve: begin } = Promise.withResolvers<void>();

  /** Until it has succeeded or, with `everyMs`, until the end. */
  const keepAt = async (what: string, work: (turn: number) => Promise<unknown>, everyMs?: number): Promise<void> => {
    for (let turn = 0, failures = 0; !stopped.signal.aborted; turn++) {
      try {
        await work(turn);
        failures = 0;
        if (everyMs === undefined) {
          return;
        }
      } catch (error) {
        if (failures++ === FAILURES_UNTOLD && !stopped.signal.aborted) {
          say(`the demo cannot ${what} and keeps trying: ${briefOf(error)}`);
          begin();
        }
      }
      await sleep(everyMs ?? AGAIN_MS, undefined, { signal: stopped.signal }).catch(() => undefined);
    }
  };

  const run = async (): Promise<void> => {
    await keepAt('write its rows', () => fill(db, admin));
    await keepAt('create its stream', () => openStream(admin));
    begin();
    await Promise.all([
      keepAt('declare its Partitions', () => declare(admin)),
      keepAt('split, move or merge', (turn) => reshape(admin, turn), RESHAPE_MS),
      ...PACKERS.map((packer) => keepAt('read its stream', () => pack(db, packer, stopped.signal))),
      ...Object.entries(VISITORS).map(([what, visit]) => keepAt(what, (beat) => visit(db, beat), BEAT_MS)),
    ]);
  };
  const running = run();
  return {
    begun,
    stop: async () => {
      stopped.abort();
      await Promise.race([running, sleep(FAREWELL_MS, undefined, { ref: false })]);
      db.destroy();
      await running;
    },
  };
}

const SUGGESTIONS = [
  [`watch ${prefixOf('order')}`, 'orders as they are written'],
  [`scan --prefix ${prefixOf('customer')} --limit 5`, 'rows in key order'],
  ['ctl events -w', 'splits, merges and moves'],
  [`group describe ${GROUP}`, 'two tasks that share the stream of orders'],
  ['ctl heat', 'where the traffic is'],
  [`ctl maintenance pause --key ${keyOf('cart', 1)} --for 20s`, 'then see the region map'],
] as const;

/** @param option what makes a command reach the cluster */
export function demoAdvice(option: string): string[] {
  const width = Math.max(...SUGGESTIONS.map(([words]) => words.length)) + option.length;
  return [
    'demo:  a simulated shop reads and writes under demo/; every few seconds a region splits, moves or merges',
    'try:   open the dashboard, and in another terminal',
    ...SUGGESTIONS.map(([words, what]) => `       braid ${(words + option).padEnd(width)}  # ${what}`),
  ];
}
