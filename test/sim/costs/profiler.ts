/** Asks V8 for the calls and heap allocations of each function of the product and its packages. It runs inside the bundle. */
import { readFileSync } from 'node:fs';
import { type HeapProfiler, type Profiler, Session } from 'node:inspector';
import { GCProfiler, getHeapSpaceStatistics, type HeapSpaceStatistics } from 'node:v8';
import { type BundledModule, modulesOf } from './bundle-modules.ts';

/** V8 notes the stack each time that this many bytes have been allocated. */
const SAMPLE_BYTES = 4093;

export type ByFunction = Record<string, number>;
export type Profile = Readonly<Record<'calls' | 'heapBytes', ByFunction>>;

const modules = modulesOf(readFileSync(new URL(import.meta.url), 'utf8'));
const session = new Session();
session.connect();

/** A session with its own thread answers synchronously, so no simulated event runs meanwhile. */
function post(method: string, parameters: object = {}): unknown {
  let answer: unknown;
  session.post(method, parameters, (error, result) => {
    answer = error ?? result;
  });
  if (answer instanceof Error) {
    throw answer;
  }
  return answer;
}

post('Profiler.enable');
post('Profiler.startPreciseCoverage', { callCount: true, detailed: false });

/** Returns undefined for the code of Node itself. */
function moduleAt(
  url: string,
  unit: 'offset' | 'line',
  position: number,
): Pick<BundledModule, 'path' | 'isProduct'> | undefined {
  if (url !== import.meta.url) {
    return url.includes('/node_modules/') ? { path: url.split('/node_modules/').at(-1)!, isProduct: true } : undefined;
  }
  let [low, high] = [0, modules.length];
  while (high - low > 1) {
    const middle = (low + high) >> 1;
    if (modules[middle]![unit] <= position) {
      low = middle;
    } else {
      high = middle;
    }
  }
  return modules[low];
}

const labelOf = (path: string, functionName: string): string => `${path} ${functionName || '(anonymous)'}`;

function takeCalls(): ByFunction {
  const calls: ByFunction = {};
  const { result } = post('Profiler.takePreciseCoverage') as Profiler.TakePreciseCoverageReturnType;
  for (const { url, functions } of result) {
    for (const { functionName, ranges } of functions) {
      const { startOffset, count } = ranges[0]!;
      const module = moduleAt(url, 'offset', startOffset);
      // The table must not reward the removal of a check.
      if (count > 0 && module?.isProduct === true && module.path !== 'src/base/assert.ts') {
        const label = labelOf(module.path, functionName);
        calls[label] = (calls[label] ?? 0) + count;
      }
    }
  }
  return calls;
}

function takeHeapBytes(): ByFunction {
  const bytes: ByFunction = {};
  const visit = ({ callFrame, selfSize, children }: HeapProfiler.SamplingHeapProfileNode, caller?: string): void => {
    const module = moduleAt(callFrame.url, 'line', callFrame.lineNumber);
    // Built-in functions and the counter of buffers allocate on behalf of their caller.
    let label = caller;
    if (module !== undefined && module.path !== 'test/sim/costs/buffers.ts') {
      label = module.isProduct ? labelOf(module.path, callFrame.functionName) : undefined;
    }
    if (label !== undefined && selfSize > 0) {
      bytes[label] = (bytes[label] ?? 0) + selfSize;
    }
    children.forEach((child) => visit(child, label));
  };
  visit((post('HeapProfiler.stopSampling') as HeapProfiler.StopSamplingReturnType).profile.head);
  return bytes;
}

/** Objects begin in the young generation, whereas compiled code does not. */
const youngBytes = (spaces: readonly Pick<HeapSpaceStatistics, 'spaceName' | 'spaceUsedSize'>[]): number =>
  spaces.reduce((sum, { spaceName, spaceUsedSize }) => sum + (spaceName.startsWith('new_') ? spaceUsedSize : 0), 0);

const youngBytesNow = (): number =>
  youngBytes(
    getHeapSpaceStatistics().map((space) => ({ spaceName: space.space_name, spaceUsedSize: space.space_used_size })),
  );

/** Includes the simulator's own objects. Samples could tell them apart, but they are either too slow or too inexact for a check. */
async function heapBytesOf(work: () => Promise<void>): Promise<number> {
  gc!({ type: 'minor' });
  const collections = new GCProfiler();
  collections.start();
  const before = youngBytesNow();
  await work();
  const grown = youngBytesNow() - before;
  return collections
    .stop()
    .statistics.reduce(
      (sum, { beforeGC, afterGC }) =>
        sum + youngBytes(beforeGC.heapSpaceStatistics) - youngBytes(afterGC.heapSpaceStatistics),
      grown,
    );
}

/** @param samplesHeap also finds the functions that allocate, which takes longer */
export async function profile(
  work: () => Promise<void>,
  samplesHeap: boolean,
): Promise<{ calls: number; heapBytes: number; functions: Profile }> {
  post('Profiler.takePreciseCoverage');
  if (samplesHeap) {
    post('HeapProfiler.startSampling', {
      samplingInterval: SAMPLE_BYTES,
      includeObjectsCollectedByMajorGC: true,
      includeObjectsCollectedByMinorGC: true,
    });
  }
  const heapBytes = await heapBytesOf(work);
  const sampled = samplesHeap ? takeHeapBytes() : {};
  const calls = takeCalls();
  return {
    calls: Object.values(calls).reduce((sum, count) => sum + count, 0),
    heapBytes,
    functions: { calls, heapBytes: sampled },
  };
}
