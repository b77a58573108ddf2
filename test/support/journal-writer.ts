/** Writes the script from a number on until it is killed or a write fails, and prints each number that was acknowledged. */
import { writeSync } from 'node:fs';
import { openBusyEngine, stepOf, writeStep } from './journal-script.ts';

const engine = await openBusyEngine(process.argv[2] as string);
let next = Number(process.argv[3]);
const end = next + 10_000;

async function writeOn(): Promise<void> {
  while (next < end) {
    const number = next++;
    await writeStep(engine, stepOf(number));
    writeSync(1, `${number}\n`);
  }
}

await Promise.allSettled(Array.from({ length: 6 }, writeOn));
