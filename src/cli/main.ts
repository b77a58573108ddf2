#!/usr/bin/env node
/** The program `braid`. */
import { precompiledFor } from './precompiled.ts';

const args = process.argv.slice(2);
if (args.includes('--debug')) {
  // Traces name the lines of the sources. Reading the maps stops a program for up to a second when the first error is
  // written down: no server and no other command may do that.
  process.setSourceMapsEnabled(true);
}
if (args[0] === '__supervise') {
  (await import('./lock/supervisor.ts')).supervise();
} else {
  const { runInProcess } = precompiledFor(args) ?? (await import('./in-process.ts'));
  // Not process.exit: output still under way must arrive. Handles left open keep a server running and nothing else.
  process.exitCode = await runInProcess(args);
}
