/** What a workload is. */
import type { Braid } from '../../src/client/kv/kv.ts';
import type { Rng } from '../../src/env/rng.ts';
import type { Reader } from '../checker/changes.ts';
import type { AnyRequest, Request, Response } from '../history.ts';
import type { RawClient } from '../raw-client/client.ts';
import type { Stage } from '../run/stage.ts';

/** One client at one moment. */
export interface Turn {
  readonly stage: Stage;
  readonly rng: Rng;
  readonly db: Braid;
  readonly raw: RawClient;
  readonly read: 'leader' | 'follower';
  /** Of the generation, and one of its plain keys. */
  readonly prefix: string;
  readonly key: string;
  /** Never the same twice. */
  readonly unique: () => string;
  /** Carries out one operation of the history. Undefined if it has failed. @param at what is special about its way */
  readonly record: (request: AnyRequest, carry: () => Promise<Response>, at?: string) => Promise<Response | undefined>;
  /** The same with the SDK. */
  readonly ask: (request: Request, at?: string) => Promise<Response | undefined>;
}

export interface Workload {
  readonly name: string;
  readonly about: string;
  readonly hasTransactions?: boolean;
  /** It builds one of TiKV's clients, so it runs only if it is named. */
  readonly needsCompiler?: boolean;
  /** It changes how the cluster serves the other workloads, so it runs only if it is named. */
  readonly isOptIn?: boolean;
  /** Without an answer that came this way, the workload has not done what it is for. */
  readonly mustMeet?: string;
  /** Who reads its changes; `prepare` starts them. */
  readonly readers?: readonly Reader[];
  readonly prepare?: (stage: Stage) => Promise<void>;
  readonly step: (turn: Turn) => Promise<unknown>;
  /** Checks what is promised only for a healthy cluster. It runs after the faults and the load have ended. */
  readonly checkHealed?: (stage: Stage) => Promise<void>;
  /** Reads all of a generation; by default with one scan. */
  readonly readBack?: (turn: Turn) => Promise<Response | undefined>;
}

const VALUE_BYTES = 100;
/** A store keeps such values in files of their own. */
const LARGE_BYTES = 4096;
const LARGE_SHARE = 0.02;

export const freshValue = ({ unique, rng }: Turn): string =>
  unique().padEnd(rng.chance(LARGE_SHARE) ? LARGE_BYTES + rng.below(LARGE_BYTES) : VALUE_BYTES, '.');
