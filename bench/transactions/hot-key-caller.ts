/** A process of `hot-key.ts`. Each of its callers has its own client, because one client queues its own transactions. */
import { createRequire } from 'node:module';
import type { connect } from '../../src/client/real.ts';

export interface Order {
  readonly callers: number;
  readonly durationMs: number;
}

export interface Tally {
  /** The commits within the duration, and those that ended after it. */
  inTime: number;
  late: number;
  readonly failures: string[];
}

const [program, pd, key, clientCount] = process.argv.slice(2) as [string, string, string, string];
const sdk = createRequire(program)('../index.js') as { connect: typeof connect };
const clients = await Promise.all(Array.from({ length: Number(clientCount) }, () => sdk.connect({ pd })));
await Promise.all(clients.map((db) => db.get(key)));

async function run({ callers, durationMs }: Order): Promise<void> {
  const tally: Tally = { inTime: 0, late: 0, failures: [] };
  const endMs = performance.now() + durationMs;
  const call = async (db: (typeof clients)[number]): Promise<void> => {
    while (performance.now() < endMs) {
      try {
        await db.transaction(async (tx) =>
          tx.put(key, String(Number(Buffer.from((await tx.get(key)) ?? []).toString()) + 1)),
        );
        tally[performance.now() < endMs ? 'inTime' : 'late']++;
      } catch (error) {
        tally.failures.push((error as { code?: string }).code ?? String(error));
      }
    }
  };
  await Promise.all(clients.slice(0, callers).map(call));
  process.send?.(tally);
}

process.on('message', (order: Order) => void run(order));
process.on('disconnect', () => process.exit());
process.send?.('connected');
