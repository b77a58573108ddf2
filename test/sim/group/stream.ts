/** A model of a change stream over numbered keys, whose partitions split, merge and are forgotten. */
import { EMPTY_BYTES } from '../../../src/base/bytes.ts';
import { FULL_RANGE, rangeContains } from '../../../src/base/key-range.ts';
import {
  type ChangePosition,
  type ChangeSource,
  LAST_NUMBER,
  type PartitionPage,
  type PartitionStart,
  type RawChange,
} from '../../../src/changestream/index.ts';
import { type Wire, wakeAll } from './wire.ts';

export const KEYS = 60_000;
const PAGE_CHANGES = 3;

const keyOf = (key: number): Uint8Array => Uint8Array.of(key >> 8, key & 255);
export const numberOf = (key: Uint8Array): number => ((key[0] ?? 0) << 8) | (key[1] ?? 0);

export interface ModelPartition extends PartitionStart {
  readonly from: number;
  readonly to: number;
  readonly changes: RawChange[];
  readonly waiting: Set<() => void>;
  children: readonly ModelPartition[] | undefined;
}

export class ModelStream {
  readonly partitions: Map<string, ModelPartition> = new Map();
  /** Those that are written to, in the order of keys. */
  readonly open: ModelPartition[];
  /** By key. */
  readonly writes: Map<number, RawChange[]> = new Map();
  ts = 1n;
  forgottenTs = 1n;
  pinnedTs: bigint | undefined;
  exists = true;

  constructor(count: number) {
    const border = (i: number): number => Math.floor((i * KEYS) / count);
    this.open = Array.from({ length: count }, (_, i) => this.#begin(border(i), border(i + 1), []));
  }

  write(key: number, value: Uint8Array = EMPTY_BYTES): void {
    const home = this.open[this.#indexOf(key)];
    if (home !== undefined) {
      const change: RawChange = {
        type: 'put',
        key: keyOf(key),
        value,
        end: EMPTY_BYTES,
        ts: ++this.ts,
        number: 0,
        expireAtMs: undefined,
        previous: undefined,
        isExpiry: false,
      };
      home.changes.push(change);
      this.writes.set(key, [...(this.writes.get(key) ?? []), change]);
      wakeAll(home.waiting);
    }
  }

  /** Halves the partition of the key. */
  split(key: number): void {
    const index = this.#indexOf(key);
    const { from = 0, to = 0 } = this.open[index] ?? {};
    if (to - from > 1) {
      this.#replace(index, 1, [from, (from + to) >> 1, to]);
    }
  }

  /** Joins the partition of the key and a neighbour. */
  merge(key: number): void {
    const index = Math.min(this.#indexOf(key), this.open.length - 2);
    const [left, right] = [this.open[index], this.open[index + 1]];
    if (left !== undefined && right !== undefined) {
      this.#replace(index, 2, [left.from, right.to]);
    }
  }

  heartbeat(): void {
    this.open.forEach(({ waiting }) => wakeAll(waiting));
  }

  over(wire: Wire): ChangeSource {
    const pin = (ts: bigint | undefined): Promise<void> =>
      wire.call('stream', () => {
        this.pinnedTs = ts;
      });
    return {
      stream: (name) =>
        Promise.resolve(this.exists ? { name, range: FULL_RANGE, values: 'new', retentionMs: 0 } : undefined),
      roots: (_stream, from) =>
        wire.call('stream', () =>
          this.#rootsAt(from.type === 'time' ? from.ts : from.type === 'now' ? this.ts : this.forgottenTs),
        ),
      read: (_stream, { token }, after, { signal }) => {
        const read = this.partitions.get(token) as ModelPartition;
        const hasNews = read.children !== undefined || (read.changes.at(-1)?.ts ?? 0n) > after.ts;
        return wire.poll('stream', hasNews ? undefined : read.waiting, signal, () => this.#page(read, after));
      },
      skipsNothing: (_stream, partition, after, roots) =>
        wire.call('stream', () =>
          [...this.writes.values()]
            .flat()
            .filter(({ key, ts }) => ts > after.ts && rangeContains(partition, key))
            .every(({ ts }) => roots.every((root) => ts > root.after.ts)),
        ),
      rows: (_stream, range) =>
        wire.call('stream', () => {
          const all = [...this.writes]
            .sort(([a], [b]) => a - b)
            .map(([, changes]) => changes.at(-1) as RawChange)
            .filter(({ key }) => rangeContains(range, key));
          return { rows: all.slice(0, PAGE_CHANGES), next: all[PAGE_CHANGES]?.key };
        }),
      pin: (_stream, _holder, ts) => pin(ts),
      unpin: () => pin(undefined),
    };
  }

  #rootsAt(ts: bigint): PartitionStart[] | 'gap' {
    const roots = [...this.partitions.values()].filter(
      ({ partition, children = [] }) =>
        partition.openTs <= ts && children.every((child) => child.partition.openTs > ts),
    );
    return ts < this.forgottenTs
      ? 'gap'
      : roots.map(({ partition }) => ({ partition, parents: [], after: { ts, number: LAST_NUMBER } }));
  }

  #page({ changes: all, children }: ModelPartition, after: ChangePosition): PartitionPage {
    const rest = all.filter(({ ts }) => ts > after.ts);
    const endTs = children?.[0]?.partition.openTs;
    if ((rest[0]?.ts ?? endTs ?? this.ts + 1n) <= this.forgottenTs) {
      return { type: 'gap' };
    }
    const changes = rest.slice(0, PAGE_CHANGES);
    const page = { type: 'changes', changes, after: changes.at(-1) ?? after } as const;
    return rest.length > PAGE_CHANGES
      ? { ...page, children: undefined }
      : { ...page, children, watermark: endTs ?? this.ts };
  }

  #indexOf(key: number): number {
    return this.open.findIndex(({ to }) => key < to);
  }

  #begin(from: number, to: number, parents: readonly string[]): ModelPartition {
    const partition = {
      token: `${this.partitions.size + 1}-${this.ts}`,
      start: keyOf(from),
      end: to === KEYS ? EMPTY_BYTES : keyOf(to),
      openTs: this.ts,
    };
    const begun: ModelPartition = {
      partition,
      parents,
      from,
      to,
      after: { ts: this.ts, number: LAST_NUMBER },
      changes: [],
      waiting: new Set(),
      children: undefined,
    };
    this.partitions.set(partition.token, begun);
    return begun;
  }

  #replace(index: number, count: number, borders: readonly number[]): void {
    this.ts++;
    const parents = this.open.slice(index, index + count).map(({ partition }) => partition.token);
    const children = borders.slice(1).map((to, i) => this.#begin(borders[i] as number, to, parents));
    for (const parent of this.open.splice(index, count, ...children)) {
      parent.children = children;
      wakeAll(parent.waiting);
    }
  }
}
