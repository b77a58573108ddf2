/** Counts the bytes that a process allocates on V8's heap: what its collections have freed, plus what is still in use. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';

const REPORT_EVERY_MS = 250;

/** With these flags of Node, a process keeps its total in a file in `scratch`. */
export function allocationFlags(scratch: string): string[] {
  const probe = `
    import { renameSync, writeFileSync } from 'node:fs';
    import { GCProfiler, getHeapStatistics } from 'node:v8';
    import { isMainThread } from 'node:worker_threads';
    const file = ${JSON.stringify(scratch)} + '/' + process.pid + '.allocated';
    const profiler = new GCProfiler();
    let freed = 0;
    function report() {
      for (const { beforeGC, afterGC } of profiler.stop()?.statistics ?? []) {
        freed += beforeGC.heapStatistics.usedHeapSize - afterGC.heapStatistics.usedHeapSize;
      }
      profiler.start();
      writeFileSync(file + '.new', String(freed + getHeapStatistics().used_heap_size));
      renameSync(file + '.new', file);
    }
    if (isMainThread) {
      report();
      setInterval(report, ${REPORT_EVERY_MS}).unref();
    }`;
  return ['--import', `data:text/javascript,${encodeURIComponent(probe)}`];
}

export const allocatedBytes = (scratch: string, pid: number | undefined): number =>
  Number(readFileSync(join(scratch, `${pid}.allocated`), 'utf8'));
