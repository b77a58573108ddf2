/**
 * Runs one workload: N clients in one process, each with one operation under way at any time (closed loop). Operations
 * that start after the warm-up and end before the end of the measured time count. A closed loop slows down together
 * with the store, so its latencies are those of N patient clients, not of a fixed arrival rate.
 */
import { Histogram } from './histogram.ts';
import {
  type BenchTarget,
  type DataSet,
  type Operation,
  type WorkloadName,
  operationOf,
  seededRandom,
} from './workload.ts';

export interface RunSettings {
  readonly workload: WorkloadName;
  /** In place of the workload's own. */
  readonly operation?: Operation | undefined;
  readonly clients: number;
  readonly warmupMs: number;
  readonly durationMs: number;
}

export interface LatencySummary {
  readonly minUs: number;
  readonly meanUs: number;
  readonly p50Us: number;
  readonly p90Us: number;
  readonly p99Us: number;
  readonly p999Us: number;
  readonly maxUs: number;
}

export interface RunResult {
  readonly target: string;
  readonly workload: WorkloadName;
  readonly clients: number;
  /** From 1; the same run is repeated in several rounds. */
  readonly round: number;
  readonly operations: number;
  /** Failed operations by code; they are not among `operations`. */
  readonly errors: Readonly<Record<string, number>>;
  readonly seconds: number;
  readonly perSecond: number;
  /** Throughput of the slowest and the fastest whole second. */
  readonly perSecondMin: number;
  readonly perSecondMax: number;
  readonly latency: LatencySummary;
  /** CPU time of the client process as a share of one core: near 1 means that the client is the limit. */
  readonly clientCpu: number;
}

/** The first message per error code is kept for the user. */
export type OnError = (code: string, error: unknown) => void;

/** What is measured, in one piece or in several turns. */
export interface Subject extends Pick<RunSettings, 'workload' | 'operation' | 'clients'> {
  readonly target: BenchTarget;
  readonly data: DataSet;
  readonly round: number;
}

export class Measurement {
  readonly #subject: Subject;
  readonly #onError: OnError;
  readonly #operation: Operation;
  readonly #randoms: readonly (() => number)[];
  readonly #histogram = new Histogram();
  readonly #errors = new Map<string, number>();
  /** Operations in each whole second. */
  readonly #seconds: number[] = [];
  #durationMs = 0;
  #cpuMs = 0;
  #passedMs = 0;

  constructor(subject: Subject, onError: OnError) {
    const { target, data, workload, operation, clients, round } = subject;
    this.#subject = subject;
    this.#onError = onError;
    this.#operation = operation ?? operationOf(workload, target, data);
    this.#randoms = Array.from({ length: clients }, (_, i) =>
      seededRandom(data.settings.seed + 7919 * (i + 1) + 104_729 * round),
    );
  }

  async turn(warmupMs: number, durationMs: number, signal: AbortSignal): Promise<void> {
    const countFromMs = performance.now() + warmupMs;
    const endMs = countFromMs + durationMs;
    const perSecond = new Array<number>(Math.ceil(durationMs / 1000)).fill(0);
    let cpuAtStart: NodeJS.CpuUsage | undefined;

    const client = async (random: () => number): Promise<void> => {
      for (let beganMs = performance.now(); beganMs < endMs && !signal.aborted; beganMs = performance.now()) {
        const isCounted = beganMs >= countFromMs;
        if (isCounted) {
          cpuAtStart ??= process.cpuUsage();
        }
        try {
          await this.#operation(random);
          const doneMs = performance.now();
          if (isCounted && doneMs < endMs) {
            this.#histogram.record((doneMs - beganMs) * 1000);
            const second = Math.floor((doneMs - countFromMs) / 1000);
            perSecond[second] = (perSecond[second] as number) + 1;
          }
        } catch (error) {
          this.#noteError(error, isCounted);
          // An operation that fails at once must not keep the event loop from everything else.
          await new Promise((resolve) => {
            setImmediate(resolve);
          });
        }
      }
    };
    await Promise.all(this.#randoms.map(client));
    signal.throwIfAborted();

    this.#durationMs += durationMs;
    perSecond.slice(0, Math.floor(durationMs / 1000)).forEach((count) => this.#seconds.push(count));
    if (cpuAtStart !== undefined) {
      const { user, system } = process.cpuUsage(cpuAtStart);
      this.#cpuMs += (user + system) / 1000;
      this.#passedMs += performance.now() - countFromMs;
    }
  }

  get result(): RunResult {
    const { target, workload, clients, round } = this.#subject;
    const seconds = this.#durationMs / 1000;
    const operations = this.#histogram.count;
    const whole = this.#seconds.length === 0 ? [operations / seconds] : this.#seconds;
    return {
      target: target.name,
      workload,
      clients,
      round,
      operations,
      errors: Object.fromEntries([...this.#errors].filter(([, n]) => n > 0)),
      seconds,
      perSecond: operations / seconds,
      perSecondMin: Math.min(...whole),
      perSecondMax: Math.max(...whole),
      latency: summarize(this.#histogram),
      clientCpu: this.#passedMs === 0 ? 0 : this.#cpuMs / this.#passedMs,
    };
  }

  #noteError(error: unknown, isCounted: boolean): void {
    const code = errorCode(error);
    if (!this.#errors.has(code)) {
      this.#onError(code, error);
    }
    this.#errors.set(code, (this.#errors.get(code) ?? 0) + Number(isCounted));
  }
}

export async function runWorkload(
  target: BenchTarget,
  data: DataSet,
  settings: RunSettings,
  round: number,
  signal: AbortSignal,
  onError: OnError,
): Promise<RunResult> {
  const measurement = new Measurement({ ...settings, target, data, round }, onError);
  await measurement.turn(settings.warmupMs, settings.durationMs, signal);
  return measurement.result;
}

export function summarize(histogram: Histogram): LatencySummary {
  return {
    minUs: histogram.min,
    meanUs: Math.round(histogram.mean),
    p50Us: histogram.quantile(0.5),
    p90Us: histogram.quantile(0.9),
    p99Us: histogram.quantile(0.99),
    p999Us: histogram.quantile(0.999),
    maxUs: histogram.max,
  };
}

export function errorCode(error: unknown): string {
  const code: unknown = error instanceof Error && 'code' in error ? error.code : undefined;
  return typeof code === 'string' || typeof code === 'number' ? String(code) : 'Error';
}
