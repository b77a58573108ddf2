/** Loaded ahead of a server that runs with --expose-gc: tells its parent how much of the heap lives. */
process.on('SIGUSR2', () => {
  globalThis.gc?.();
  process.send?.(process.memoryUsage().heapUsed);
});
