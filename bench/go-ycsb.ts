/** Runs YCSB's workloads A to F with go-ycsb, an independent client of both braid and etcd. */
import { execFile, spawnSync } from 'node:child_process';

const PROGRAM = 'go-ycsb';
export const THREADS = 64;
export const KEY_PREFIX = 'usertable:user';

export type Properties = Readonly<Record<string, string | number>>;

/** A row has one field, because the etcd driver replaces the whole row with the fields that it updates. */
const COMMON: Properties = {
  workload: 'core',
  fieldcount: 1,
  fieldlength: 1024,
  insertorder: 'ordered',
  zeropadding: 12,
  operationcount: 1_000_000_000,
  requestdistribution: 'zipfian',
  readproportion: 0,
  updateproportion: 0,
  'measurement.interval': 3600,
};

export const WORKLOADS: Readonly<Record<string, Properties>> = {
  A: { readproportion: 0.5, updateproportion: 0.5 },
  B: { readproportion: 0.95, updateproportion: 0.05 },
  C: { readproportion: 1 },
  D: { readproportion: 0.95, insertproportion: 0.05, requestdistribution: 'latest' },
  F: { readproportion: 0.5, readmodifywriteproportion: 0.5 },
  // E comes last, because etcd is still busy with its scans after the client has stopped.
  E: { scanproportion: 0.95, insertproportion: 0.05, requestdistribution: 'uniform', maxscanlength: 100 },
};

export const hasYcsb = (): boolean => spawnSync(PROGRAM, ['--help']).error === undefined;

/** A row of the `tikv` driver starts with column 0 and a length of 1,024, as tagged varints. */
export const tikvRow = (value: Uint8Array): Uint8Array => Buffer.concat([Uint8Array.of(8, 0, 2, 0x80, 0x10), value]);

/** Like the `etcd` driver, it uses one connection to each server. */
export const tikvDriver = (pd: string): Properties => ({ 'tikv.pd': pd, 'tikv.type': 'raw', 'tikv.conncount': 1 });

export interface Calls {
  readonly perSecond: number;
  readonly errors: number;
}

/**
 * Reads the summary that go-ycsb prints at its end.
 * @param countedErrors the errors of this operation count as completed calls
 */
export function callsOf(output: string, seconds: number, countedErrors?: string, threads: number = THREADS): Calls {
  const summary = output.split('Run finished')[1];
  if (summary === undefined) {
    throw new Error(`${PROGRAM} printed no summary: ${output.slice(-1000)}`);
  }
  let [calls, errors] = [0, 0];
  for (const [, name, failed, count] of summary.matchAll(/^(READ|UPDATE|INSERT|SCAN)(_ERROR)? +- .*?Count: (\d+)/gm)) {
    if (failed === undefined || name === countedErrors) {
      calls += Number(count);
    } else {
      errors += Number(count);
    }
  }
  // The signal that ends a run cancels the call that each thread has in flight.
  return { perSecond: calls / seconds, errors: Math.max(0, errors - threads) };
}

export interface YcsbRun {
  readonly keys: number;
  readonly threads?: number;
  readonly warmup: number;
  readonly duration: number;
  readonly signal: AbortSignal;
  /** It is called at the end of the duration, while the process still exists. */
  readonly beforeExit?: (pid: number | undefined) => void;
}

export async function runYcsb(run: YcsbRun, driver: 'tikv' | 'etcd', properties: Properties): Promise<Calls> {
  const warmupSeconds = Math.ceil(run.warmup / 1000);
  // The Zipfian range of go-ycsb ends one key after `insertcount`.
  const all = {
    ...COMMON,
    threadcount: run.threads ?? THREADS,
    recordcount: run.keys,
    insertcount: run.keys - 1,
    warmuptime: warmupSeconds,
    ...properties,
  };
  const args = ['run', driver, ...Object.entries(all).flatMap(([name, value]) => ['-p', `${name}=${value}`])];
  const output = await new Promise<string>((resolve) => {
    let timer: NodeJS.Timeout | undefined;
    const child = execFile(PROGRAM, args, { signal: run.signal, maxBuffer: Infinity }, (error, stdout) => {
      clearTimeout(timer);
      resolve(stdout + (error?.message ?? ''));
    });
    // go-ycsb has no time limit. It prints its properties when it has connected and is about to start.
    child.stdout?.on('data', (text: string) => {
      if (text.includes('* properties *')) {
        timer = setTimeout(
          () => {
            run.beforeExit?.(child.pid);
            child.kill('SIGINT');
          },
          warmupSeconds * 1000 + run.duration,
        );
      }
    });
  });
  run.signal.throwIfAborted();
  // The etcd driver reports a correct scan as an error: it compares the limit with the number of all keys that follow.
  return callsOf(output, run.duration / 1000, driver === 'etcd' ? 'SCAN' : undefined, run.threads);
}
