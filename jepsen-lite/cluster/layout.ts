/** Where the regions are, as the placement service last said, and the states of the whole cluster that a run waits for. */
import { randomBytes } from 'node:crypto';
import { Mutex } from 'async-mutex';
import { compareBytes, fromUtf8 } from '../../src/base/bytes.ts';
import type { AdminClient } from '../../src/client/admin/admin.ts';
import type { RegionDetails } from '../../src/client/admin/admin-wire.ts';
import type { Braid } from '../../src/client/kv/kv.ts';
import { REPLICAS } from '../run/plan.ts';
import type { Recorder, RegionSpan } from '../run/record.ts';
import { demand, PATIENCE_MS } from '../run/waiting.ts';

/** End of the keys that are deleted to see whether a region takes writes. They never exist, so no workload notices. */
export const PROBE = '!probe';
/** The keys of the large region. No workload uses them. */
export const LARGE_RANGE = { start: '~large/', end: '~large0' } as const;
const PROBE_TIMEOUT_MS = 500;

/** What keeps a region from being at rest. */
function unrest({ leader, merging, pendingPeers, downPeers, peers }: RegionDetails): string | undefined {
  return [
    leader === undefined && 'has no leader',
    merging && 'is merging',
    pendingPeers.length + downPeers.length > 0 && 'has a replica that is behind',
    (peers.length !== REPLICAS || peers.some(({ role }) => role !== 'voter')) &&
      `has the replicas ${peers.map(({ role }) => role).join(', ')}`,
  ].find((text) => text !== false);
}

export class Layout {
  /** In the order of their keys, without a hole. */
  regions: readonly RegionDetails[] = [];
  spans: readonly RegionSpan[] = [];
  /**
   * It is held while a region may split into more than two parts. A refusal names only the regions of its store, so a client needs
   * PD to find the parts that have moved.
   */
  readonly multiwaySplits: Mutex = new Mutex();
  readonly #admin: AdminClient;
  readonly #db: Braid;
  readonly #record: Recorder;

  constructor(admin: AdminClient, db: Braid, record: Recorder) {
    this.#admin = admin;
    this.#db = db;
    this.#record = record;
  }

  /** The regions before the large one, which hold the keys of the workloads. */
  get usedRegions(): readonly RegionDetails[] {
    return this.regions.filter(({ range }) => fromUtf8(range.start) < LARGE_RANGE.start);
  }

  /** Asks anew. @throws also while some keys belong to no region that has reported */
  async look(): Promise<readonly RegionDetails[]> {
    const regions = (await this.#admin.regions()).regions.toSorted((a, b) =>
      compareBytes(a.range.start, b.range.start),
    );
    const spans = regions.map(({ id, range }) => ({ id, start: fromUtf8(range.start), end: fromUtf8(range.end) }));
    if (spans.at(-1)?.end !== '' || spans.some(({ start }, i) => start !== (spans[i - 1]?.end ?? ''))) {
      throw new Error('some keys belong to no region');
    }
    if (JSON.stringify(spans) !== JSON.stringify(this.spans)) {
      this.#record.note({ type: 'layout', regions: spans });
    }
    this.spans = spans;
    this.regions = regions;
    return regions;
  }

  /** Keeps the last picture if there is no new one. */
  async refresh(): Promise<readonly RegionDetails[]> {
    return this.look().catch(() => this.regions);
  }

  ledBy(storeId: number): RegionDetails[] {
    return this.regions.filter(({ leader }) => leader?.storeId === storeId);
  }

  heldBy(storeId: number): RegionDetails[] {
    return this.regions.filter(({ peers }) => peers.some((peer) => peer.storeId === storeId));
  }

  /**
   * Until every region has acknowledged a write that began after this call.
   * @param isPdDown a region with transactions cannot take writes then, so its leader must give that reason instead
   */
  async writable(limitMs: number = PATIENCE_MS, isPdDown: boolean = false): Promise<void> {
    const unlessExpected = (error: unknown): void => {
      if (!isPdDown || !String(error).includes('has transactions, so its writes need a timestamp from PD')) {
        throw error;
      }
    };
    const startMs = performance.now();
    // Short tries find the moment; longer ones succeed also on a machine that is very slow.
    const timeoutMs = (): number => Math.ceil(Math.max(PROBE_TIMEOUT_MS, (performance.now() - startMs) / 10));
    await Promise.all(
      this.spans.map(({ id, start }) =>
        demand(
          `a write to region ${id}`,
          () =>
            this.#db
              .delete(start + PROBE, { timeoutMs: timeoutMs() })
              .catch(unlessExpected)
              .then(() => true),
          limitMs,
        ),
      ),
    );
  }

  /** Adds at least this many entries to the log of a region, without changing its data. */
  async lengthenLog({ id, range }: RegionDetails, entries: number, entryBytes: number = 1): Promise<void> {
    const key = fromUtf8(range.start) + PROBE;
    const failingSwap = { expected: 'never written', value: randomBytes(entryBytes) };
    for (let i = 0; i < entries; i++) {
      await demand(`a write to region ${id}`, () => this.#db.compareAndSwap(key, failingSwap).then(() => true));
    }
  }

  /** Until every region has a leader and its three voters, and none of them is behind. */
  calm(): Promise<void> {
    return this.#demandOfAll('the regions to come to rest', unrest);
  }

  /** Until the replicas of every region were found equal after this moment. */
  compared(sinceUnixMs: number): Promise<void> {
    return this.#demandOfAll('the replicas to be compared', ({ consistency }) =>
      consistency?.result === 'consistent' && consistency.unixMs >= sinceUnixMs && consistency.unixMs <= Date.now()
        ? undefined
        : `was last found ${JSON.stringify(consistency)}`,
    );
  }

  async #demandOfAll(what: string, objection: (region: RegionDetails) => string | undefined): Promise<void> {
    await demand(what, async () => {
      const region = (await this.look()).find((one) => objection(one) !== undefined);
      if (region !== undefined) {
        throw new Error(`region ${region.id} ${objection(region)}`);
      }
      return true;
    });
  }
}
