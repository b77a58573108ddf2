/** The flags and the loads of a comparison. */
import { WORKLOADS } from '../go-ycsb.ts';
import type { Build } from './build.ts';

/** Loads run in this order, because the last two leave the regions versioned. */
export const SDK_LOADS = ['idle', 'get', 'scan', 'put', 'versioned-put', 'transaction'] as const;
export type SdkLoad = Exclude<(typeof SDK_LOADS)[number], 'idle'>;

export const YCSB_LOADS: readonly string[] = Object.keys(WORKLOADS).map((letter) => `ycsb-${letter.toLowerCase()}`);

export const CACHES = ['warm', 'half'] as const;
export type Cache = (typeof CACHES)[number];

export interface SideSpec {
  readonly label: string;
  readonly build: Build;
  readonly hasArchive: boolean;
}

export interface Flags {
  readonly loads: readonly string[];
  readonly cache: readonly Cache[];
  readonly keys: number;
  readonly valueBytes: number;
  readonly regions: number;
  readonly callers: number;
  readonly warmup: number;
  readonly duration: number;
  readonly control: boolean;
  readonly dir: string;
  readonly allocations?: true;
  readonly profiles?: string;
}

export interface Plan extends Flags {
  readonly signal: AbortSignal;
  /** go-ycsb has its own format of rows, so its loads and those of the SDK need separate clusters. */
  readonly client: 'sdk' | 'ycsb';
}
