/**
 * What the server of the dashboard tells its page, as JSON.
 *
 * ```text
 * placement leader ◄─ asks ─ observe/ ─► frames ─► serve/ ─ server-sent events ─► page/
 *        ▲                                           │ ▲                            │
 *        └────── the commands of "braid ctl" ◄───────┘ └─ a name of commands.ts ────┘
 * ```
 *
 * Only `load/` and the key browser call the stores. A view draws either the latest {@link Frame} or one answer to a request, never
 * both, so that its parts change together.
 */
import type { ClusterEvent, ClusterStatus, OperatorInfo, Problem, StoreInfo } from '../client/admin/admin-wire.ts';

/** Keys in hexadecimal, which keeps their order. */
export interface Span {
  readonly start: string;
  /** Exclusive; {@link END_OF_KEYS} for the last. */
  readonly end: string;
}

/** Sorts behind every hexadecimal key. */
export const END_OF_KEYS = 'z';

/** Bytes a second. */
export interface Traffic {
  readonly read: number;
  readonly written: number;
}

/** This mark of a region has its own action. */
export const SCHEDULING_PAUSED = 'scheduling paused';

export type ReplicaRole = 'leader' | 'follower' | 'learner' | 'pending' | 'down' | 'damaged';

export interface RegionRow extends Span, Traffic {
  readonly id: number;
  /** The start as people read it. */
  readonly label: string;
  readonly replicas: readonly (readonly [storeId: number, role: ReplicaRole])[];
  readonly sizeBytes: number;
  readonly keys: number;
  /** PD's conditions of the region, such as `no quorum`, and its unusual states, such as `merging`. */
  readonly marks: readonly string[];
  readonly partition: string | undefined;
  /** Why the region is versioned, if it is. */
  readonly versionedFor?: string | undefined;
}

export type ChangeKind = 'split' | 'merge' | 'move' | 'leader' | 'state';

export interface OperatorRow
  extends Pick<OperatorInfo, 'id' | 'regionId' | 'brief' | 'status' | 'phases' | 'cancelable' | 'finishedUnixMs'> {
  readonly kind: ChangeKind;
  /** The operator is running, or it has ended while the stores may still complete its change. */
  readonly isOpen: boolean;
  readonly startUnixMs: number;
  /** Why it was made. */
  readonly why: string;
  /** Why it failed, or what holds it up; empty if nothing does. */
  readonly trouble: string;
  readonly steps: number;
  readonly stepsDone: number;
  readonly currentStep: string;
  /** What the stores of a merge report, as in `ctl operator show -o json`, if they were asked. */
  readonly merge?: object | undefined;
}

/** `id` goes on counting when another member leads. */
export type EventRow = ClusterEvent & { readonly id: number };

export interface Summary extends Pick<ClusterStatus, 'members' | 'regions' | 'problems'> {
  readonly stores: readonly StoreInfo[];
  /** PD's warnings `NoAnswer`, which name a store before PD has missed its heartbeats. */
  readonly unanswered: readonly Problem[];
}

/** Rows that are new or different, and the ids of those that are gone. */
export interface Changes<Row> {
  readonly put: readonly Row[];
  readonly gone: readonly number[];
}

/** One server-sent event. The first of a connection holds everything, later ones what has changed. */
export interface Frame {
  readonly unixMs: number;
  /** When the cluster last answered; 0 = never. */
  readonly seenUnixMs: number;
  /** Why what is shown is not current. */
  readonly trouble?: string | undefined;
  readonly summary?: Summary | undefined;
  readonly regions?: Changes<RegionRow>;
  readonly operators?: Changes<OperatorRow>;
  readonly events?: Changes<EventRow>;
  readonly load?: Changes<LoadRow>;
  /** The merges whose stores were asked. They take the place of their rows in `operators`. */
  readonly merges?: readonly OperatorRow[];
}

/** The outputs of the commands of a view, with what the dashboard remembers about the region, store or operator that they name. */
export interface ViewAnswer {
  readonly outputs: readonly Output[];
  /** Latest first. */
  readonly events: readonly EventRow[];
  readonly load: readonly LoadRow[];
  readonly storeIds: readonly number[];
}

export interface Visitor {
  /** Whether actions are carried out, not only shown. */
  readonly mayAct: boolean;
  /** Why the visitor may not read keys and values, or undefined if that is allowed. */
  readonly dataRefusal: string | undefined;
  readonly takesToken: boolean;
  /** For `--pd` of the commands that are shown. */
  readonly pd: string;
}

export const LOAD_STEP_MS = 5_000;
export const LOAD_KEPT_MS = 3_600_000;

/** Requests, errors, commits, conflicts and written bytes are per second. A percentile is undefined if nothing was measured. */
export interface Load {
  readonly requests: number;
  readonly errors: number;
  readonly p50Ms: number | undefined;
  readonly p99Ms: number | undefined;
  readonly commits: number;
  readonly conflicts: number;
  readonly cpuCores: number;
  readonly memoryBytes: number;
  /** The delay of the event loop. */
  readonly delayP99Ms: number | undefined;
  readonly usedBytes: number;
  readonly freeBytes: number;
  readonly writtenBytes: number;
}

/** The load since the previous row. */
export interface LoadRow {
  readonly id: number;
  readonly unixMs: number;
  readonly traffic?: Traffic | undefined;
  readonly cluster?: Load | undefined;
  readonly stores: Readonly<Record<number, Load | undefined>>;
  /** The stores whose counters could not be read. */
  readonly missing: readonly number[];
}

export interface KeyPage {
  /** `id` identifies the key in requests and links. */
  readonly keys: readonly { readonly id: string; readonly label: string }[];
  readonly hasMore: boolean;
}

export interface ShownEntry {
  readonly label: string;
  /** The first `shownBytes` of the value. */
  readonly text: string;
  /** Whether `text` has the escapes that keys have, because the value is not plain text. */
  readonly isEscaped: boolean;
  readonly sizeBytes: number;
  readonly shownBytes: number;
  readonly revision: string | undefined;
  readonly expireAtMs: number | undefined;
  /** Whether `text` is a MessagePack record of a table, shown as JSON. */
  readonly isDecoded?: boolean;
  /** The record that an entry of a table's index leads to. It has no text if it does not exist. */
  readonly record?: { readonly id: string; readonly label: string; readonly text: string | undefined };
}

export interface HeatMap {
  readonly rows: readonly (Span & { readonly label: string; readonly regionId: number; readonly regions: number })[];
  /** Oldest first, with a number a row. */
  readonly columns: readonly {
    readonly unixMs: number;
    readonly read: readonly number[];
    readonly written: readonly number[];
  }[];
  readonly stepMs: number;
  readonly marks: readonly { readonly unixMs: number; readonly row: number; readonly kind: 'split' | 'merge' }[];
}

export interface HeatAnswer extends HeatMap {
  readonly hottest: readonly RegionRow[];
}

/** @param measure `read` or `written`; any other word means both */
export const heatOf = (measure: string, { read, written }: Traffic): number =>
  (measure === 'written' ? 0 : read) + (measure === 'read' ? 0 : written);

export interface OutputTable {
  readonly title: string;
  readonly heads: readonly string[];
  readonly rows: readonly (readonly string[])[];
}

/** What a command printed. */
export interface Output {
  readonly exitCode: number;
  readonly tables: readonly OutputTable[];
  /** Remarks and errors. */
  readonly text: string;
  /** The operator that the tables describe. */
  readonly operator?: OperatorRow | undefined;
  /** The store or the region that the tables describe, which decides what actions are offered. */
  readonly store?: StoreInfo;
  readonly region?: RegionRow;
  readonly neighbors?: readonly RegionRow[];
}
