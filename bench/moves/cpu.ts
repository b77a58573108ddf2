/**
 * Attributes the CPU time of a store to its jobs. Linux reports the time of each thread, and a CPU profile divides that of the event
 * loop. The engine's code is shared and asynchronous, so its samples count for the job that runs next, which is the one that waited
 * for it. The time of the thread pool and of V8's threads is divided like that of the event loop.
 */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import type { Profiler } from 'node:inspector';
import { SourceMap, type SourceMapPayload } from 'node:module';
import { fileURLToPath } from 'node:url';

export type Job = (typeof JOBS)[number];

const JOB_FILES: Readonly<Partial<Record<Owner, RegExp>>> = {
  sending: /snapshot\/send/,
  receiving: /snapshot\/(receive|install|staging)|values\/staged/,
  removal: /clean-range|engine-steps/,
  'garbage collection': /values\/(patrol|evacuate)/,
  scans: /split\/check|size-scan|consistency/,
  scrub: /verify|scrub/,
};
const SHARED_FILES =
  /src\/(engine\/level\/(?!journal)|storage\/pages|codec\/snapshot|server\/transport\/snapshot)|(classic|abstract)-level/;

export const JOBS = ['sending', 'receiving', 'removal', 'garbage collection', 'scans', 'compaction', 'other'] as const;

export interface Threads {
  /** The clock of CPU profiles. */
  readonly atUs: number;
  readonly seconds: number;
  readonly compactionSeconds: number;
}

/** LevelDB starts its one thread at the first compaction, after all threads of Node. The profiler's own thread is left out. */
export function threadsOf(pid: number | undefined): Threads {
  const read = (thread: number, file: string): string => readFileSync(`/proc/${pid}/task/${thread}/${file}`, 'latin1');
  const seconds = readdirSync(`/proc/${pid}/task`)
    .map(Number)
    .filter((thread) => !read(thread, 'comm').startsWith('v8:Prof'))
    .toSorted((a, b) => a - b)
    .map((thread) => Number.parseInt(read(thread, 'schedstat'), 10) / 1e9);
  return {
    atUs: Number(process.hrtime.bigint() / 1000n),
    seconds: seconds.reduce((sum, each) => sum + each, 0),
    compactionSeconds: seconds.at(-1) ?? 0,
  };
}

const maps = new Map<string, SourceMap | undefined>();

/** Returns the source file of a function in a bundle. */
function sourceOf({ url, lineNumber, columnNumber }: Profiler.ProfileNode['callFrame']): string {
  if (!maps.has(url)) {
    const path = `${url.startsWith('file:') ? fileURLToPath(url) : url}.map`;
    maps.set(
      url,
      existsSync(path) ? new SourceMap(JSON.parse(readFileSync(path, 'utf8')) as SourceMapPayload) : undefined,
    );
  }
  const entry = maps.get(url)?.findEntry(lineNumber, columnNumber);
  return entry !== undefined && 'originalSource' in entry ? entry.originalSource : url;
}

type Owner = Job | 'scrub' | 'shared' | 'idle';

/** A profile lists each node before its children. The outermost job of a stack owns it. */
function ownersOf({ nodes }: Profiler.Profile): Map<number, Owner> {
  const owners = new Map<number, Owner>();
  for (const { id, callFrame, children = [] } of nodes) {
    const source = sourceOf(callFrame);
    let owner = callFrame.functionName === '(idle)' ? 'idle' : (owners.get(id) ?? 'other');
    if (owner === 'other' || owner === 'shared') {
      const job = Object.entries(JOB_FILES).find(([, files]) => files.test(source))?.[0] as Owner | undefined;
      owner = job ?? (SHARED_FILES.test(source) ? 'shared' : owner);
    }
    [id, ...children].forEach((each) => owners.set(each, owner));
  }
  return owners;
}

export function secondsByJob(profileFile: string, from: Threads, to: Threads): Record<Job, number> {
  const profile = JSON.parse(readFileSync(profileFile, 'utf8')) as Profiler.Profile;
  const owners = ownersOf(profile);
  const samples = Object.fromEntries(JOBS.map((job) => [job, 0])) as Record<Job, number>;
  let atUs = profile.startTime;
  let shared = 0;
  for (const [i, id] of (profile.samples ?? []).entries()) {
    atUs += profile.timeDeltas?.[i] ?? 0;
    const owner = atUs < from.atUs || atUs > to.atUs ? 'idle' : (owners.get(id) ?? 'other');
    if (owner === 'shared') {
      shared++;
    } else if (owner === 'other' || owner === 'scrub' || owner === 'garbage collection') {
      // These do not read through the shared code, so they have not waited for it.
      samples[owner === 'scrub' ? 'scans' : owner]++;
    } else if (owner !== 'idle') {
      samples[owner] += 1 + shared;
      shared = 0;
    }
  }
  samples.other += shared;
  const compaction = Math.max(0, to.compactionSeconds - from.compactionSeconds);
  const perSample = (to.seconds - from.seconds - compaction) / JOBS.reduce((sum, job) => sum + samples[job], 0);
  JOBS.forEach((job) => (samples[job] *= perSample));
  return { ...samples, compaction };
}
