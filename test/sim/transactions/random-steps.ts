/** Draws the function of a transaction from all of its calls, and records the results for `invariants/txn/serial-order.ts`. */
import { range, type Transaction } from '../../../src/index.ts';
import type { Rng } from '../../../src/env/rng.ts';
import type { ObservedAttempt, Row, Step } from '../invariants/txn/serial-order.ts';

export const READS = ['get', 'many gets', 'getMany', 'has', 'scan', 'scan', 'pages', 'count'] as const;
export const WRITES = ['put', 'delete', 'deleteRange', 'add', 'add', 'increment'] as const;
export type Call = (typeof READS)[number] | (typeof WRITES)[number];

export interface Program {
  /** The transaction uses only these keys. They are in ascending order, and no other key is between them. */
  readonly keys: readonly string[];
  readonly calls: readonly Call[];
  /** If it is set, the function ends with a put of this key. */
  readonly lastKey: string | undefined;
  /** Each attempt gets an equal generator, so it makes the same calls. */
  readonly rng: Rng;
  readonly unique: () => number;
  readonly ttlOf: (rng: Rng) => { readonly ttlMs?: number };
  /** Gives other clients the time to change what has been read. */
  readonly pause: () => Promise<void>;
}

type Tx = Transaction<string, number>;

/** Returns some neighboring keys. */
export function partOf(keys: readonly string[], rng: Rng): string[] {
  const [a, b] = [rng.below(keys.length), rng.below(keys.length)];
  return rng.chance(0.2) ? [...keys] : keys.slice(Math.min(a, b), Math.max(a, b) + 1);
}

export const rangeOf = (keys: readonly string[]): ReturnType<typeof range> => range(keys[0]!, `${keys.at(-1)!}\0`);

async function scan(tx: Tx, { keys: all, rng, pause }: Program, steps: Step[], isPaged: boolean): Promise<void> {
  const keys = partOf(all, rng);
  const options = { reverse: rng.chance(0.3), keysOnly: rng.chance(0.3), limit: 1 + rng.below(3) };
  const step = {
    type: 'scan' as const,
    keys: options.reverse ? keys.toReversed() : keys,
    rows: [] as Row[],
    hasEnded: false,
  };
  const stop = rng.pick(['limit', 'break', 'end', 'end'] as const);
  steps.push(step);
  if (isPaged) {
    let cursor: string | undefined;
    do {
      const page = await tx.page(rangeOf(keys), { ...options, cursor });
      step.rows.push(...page.entries.map(({ key, value }): Row => [key, value]));
      cursor = page.cursor;
      step.hasEnded = cursor === undefined;
      await pause();
    } while (cursor !== undefined && stop !== 'limit');
    return;
  }
  const limit = stop === 'limit' ? options.limit : undefined;
  for await (const { key, value } of tx.scan(rangeOf(keys), { ...options, limit })) {
    if (step.rows.push([key, value]) === options.limit && stop === 'break') {
      return;
    }
  }
  step.hasEnded = step.rows.length !== limit;
}

async function call(tx: Tx, program: Program, steps: Step[], name: Call): Promise<void> {
  const { rng, unique, ttlOf, pause } = program;
  const [key, keys, by] = [rng.pick(program.keys), partOf(program.keys, rng), 1 + rng.below(9)];
  const get = async (one: string): Promise<unknown> => steps.push({ type: 'get', key: one, found: await tx.get(one) });
  switch (name) {
    case 'get':
      await get(key);
      return;
    case 'many gets':
      for (const one of program.keys.slice(0, 8)) {
        await get(one);
        await pause();
      }
      return;
    case 'getMany':
      (await tx.getMany(keys)).forEach((found, i) => steps.push({ type: 'get', key: keys[i]!, found }));
      return;
    case 'has':
      steps.push({ type: 'has', key, found: await tx.has(key) });
      return;
    case 'scan':
    case 'pages':
      await Promise.all([scan(tx, program, steps, name === 'pages'), rng.chance(0.15) && get(key)]);
      return;
    case 'count': {
      const { keys: count, bytes } = await tx.count(rangeOf(keys));
      steps.push({ type: 'count', keys, count, bytes });
      return;
    }
    case 'put': {
      const value = unique();
      tx.put(key, value, ttlOf(rng));
      steps.push({ type: 'put', key, value });
      return;
    }
    case 'delete':
      tx.delete(key);
      steps.push({ type: 'delete', keys: [key] });
      return;
    case 'deleteRange':
      tx.deleteRange(rangeOf(keys));
      steps.push({ type: 'delete', keys });
      return;
    case 'add':
      tx.add(key, by, ttlOf(rng));
      steps.push({ type: 'add', key, by });
      await (rng.chance(0.2) ? get(key) : undefined);
      return;
    case 'increment': {
      const found = await tx.increment(key, by, ttlOf(rng));
      steps.push({ type: 'add', key, by }, { type: 'get', key, found });
    }
  }
}

export async function runProgram(tx: Tx, program: Program, attempt: ObservedAttempt): Promise<void> {
  const { calls, lastKey: key, rng, unique, ttlOf, pause } = program;
  for (const name of calls) {
    await call(tx, program, attempt.steps, name);
    await pause();
  }
  if (key !== undefined) {
    const value = unique();
    tx.put(key, value, ttlOf(rng));
    attempt.lastPut = { key, value };
    attempt.steps.push({ type: 'put', key, value });
  }
}
