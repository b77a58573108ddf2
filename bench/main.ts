/** Parses the command line of `npm run bench -- [NAME] [ARGUMENTS]` and runs the benchmark. The default is `run`. */
import { spawnSync } from 'node:child_process';
import { Command } from 'commander';
import { AppError } from '../src/base/app-error.ts';
import { BENCHMARKS, type Benchmark } from './benchmarks.ts';

const args = process.argv.slice(2);
const isNamed = BENCHMARKS.has(args[0] ?? '');
const name = isNamed ? (args.shift() as string) : 'run';
const { summary, load, nodeFlags = [] } = BENCHMARKS.get(name) as Benchmark;

// V8 reads these flags only when a process starts.
if (!nodeFlags.every((flag) => process.execArgv.includes(flag))) {
  const { status } = spawnSync(process.execPath, [...nodeFlags, ...process.execArgv, ...process.argv.slice(1)], {
    stdio: 'inherit',
  });
  process.exit(status ?? 1);
}

const command = new Command(`npm run bench -- ${name}`).description(`Prints ${summary}.`);
if (!isNamed) {
  const lines = [...BENCHMARKS].map(([other, benchmark]) => `  ${other.padEnd(14)}${benchmark.summary}`);
  const list = `\nBenchmarks (npm run bench -- NAME --help):\n${lines.join('\n')}`;
  command.addHelpText('after', list).showHelpAfterError(list);
}
(await load()).define(command);
try {
  await command.parseAsync(args, { from: 'user' });
} catch (error) {
  if (!(error instanceof AppError) || error.code !== 'Usage') {
    throw error;
  }
  command.error(`error: ${error.message}\n${error.hint ?? 'see --help'}`);
}
