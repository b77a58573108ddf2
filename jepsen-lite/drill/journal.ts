/** What a drill has observed. Times are Unix milliseconds, so that they can be compared with logs and restore points. */
import { loadavg } from 'node:os';
import type { Finding } from '../run/verdict.ts';

/** So many failed requests are printed when they happen. The file `journal.json` has all. */
const FAILURES_SAID = 20;

export interface Step {
  readonly name: string;
  readonly startMs: number;
  /** Of the orders that were sent during this step. */
  readonly latenciesMs: number[];
  result?: string;
}

export interface Failure {
  readonly atMs: number;
  readonly step: string;
  readonly request: string;
  readonly error: string;
  /** The machine's load average over one minute. */
  readonly load: number;
  readonly isInAccident: boolean;
}

export interface Usage {
  readonly name: string;
  readonly kind: string;
  readonly memoryBytes: number | undefined;
  readonly descriptors: number | undefined;
  readonly diskBytes: number | undefined;
}

export interface Sample {
  readonly atMs: number;
  readonly step: string;
  readonly load: number;
  readonly processes: readonly Usage[];
}

export const machineLoad = (): number => Number((loadavg()[0] ?? 0).toFixed(1));

export class Journal {
  readonly startMs: number = Date.now();
  readonly steps: Step[] = [];
  readonly failures: Failure[] = [];
  readonly samples: Sample[] = [];
  readonly findings: Finding[] = [];
  /** Requests may fail while this is true. */
  isInAccident = false;
  readonly #say: (line: string) => void;

  constructor(say: (line: string) => void) {
    this.#say = say;
    this.begin('set-up');
  }

  get step(): Step {
    return this.steps.at(-1) as Step;
  }

  say(line: string): void {
    this.#say(`${((Date.now() - this.startMs) / 1000).toFixed(0).padStart(4)} s  ${line}`);
  }

  begin(name: string): void {
    this.steps.push({ name, startMs: Date.now(), latenciesMs: [] });
    this.say(name);
  }

  finish(result: string): void {
    this.step.result = result;
    this.say(`  ${result}`);
  }

  noteFailure(request: string, cause: unknown): void {
    const { isInAccident, step } = this;
    const error = cause instanceof Error ? cause.message : String(cause);
    const load = machineLoad();
    this.failures.push({ atMs: Date.now(), step: step.name, request, error, load, isInAccident });
    if (!isInAccident && this.failures.length <= FAILURES_SAID) {
      this.say(`  ${request} failed at load ${load}: ${error}`);
    }
  }
}
