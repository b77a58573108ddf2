/** The story of a history for its trace page: faults, roles, messages and the commands of PD. */
import { escapeKey } from '../../src/base/bytes.ts';
import type { PeerMessage } from '../../src/codec/peer-message.ts';
import { formatRegion } from '../../src/meta/region.ts';
import { MsgType } from '../../src/raft/types.ts';
import type { Cluster } from './cluster.ts';
import type { TimelineEntry } from './run-result.ts';
import type { Scheduler } from './scheduler.ts';

/** A minute of messages would make a page that no browser shows, so only the last ones are kept. */
const MESSAGES_MAX = 8_000;
const ENTRIES_MAX = 30_000;

export const messageName = (type: number): string =>
  Object.entries(MsgType).find(([, value]) => value === type)?.[0] ?? String(type);

export class Story {
  /** Returns the names of the lanes. */
  lanes: () => readonly string[] = () => ['placement service'];
  readonly #entries: TimelineEntry[] = [];
  /** A ring. */
  readonly #mail: TimelineEntry[] = [];
  /** The messages in flight, oldest first, by what can be told of them at both ends. */
  readonly #inFlight: Map<string, TimelineEntry[]> = new Map();
  readonly #scheduler: Scheduler;
  readonly #isKept: boolean;
  readonly #roles: Map<string, string> = new Map();
  #mailCount = 0;

  constructor(scheduler: Scheduler, isKept: boolean) {
    this.#scheduler = scheduler;
    this.#isKept = isKept;
  }

  /** Adds the roles and messages of a cluster. Lane 0 is the cluster as a whole, and each machine has the lane of its number. */
  follow(cluster: Cluster): void {
    const { scheduler, machines } = cluster;
    const nameOf = (id: number): string => `store ${machines.get(id)?.storeId ?? id} on machine ${id}`;
    this.lanes = () => ['cluster', ...Array.from({ length: Math.max(...machines.keys()) }, (_, n) => nameOf(n + 1))];
    if (!this.#isKept) {
      return;
    }
    const check = scheduler.afterEvent;
    scheduler.afterEvent = (node, kind) => {
      check?.(node, kind);
      if (kind === 'store-round') {
        this.#noteRoles(cluster, node);
      }
    };
    cluster.watcher = {
      onSend: (message, lane) => {
        const { body } = message;
        const what = body.type === 'raft' ? messageName(body.message.type) : body.type;
        const to = cluster.machineOfStore(message.to.storeId)?.id;
        if (!what.startsWith('Heartbeat') && to !== undefined) {
          const text = `r${message.regionId} ${what}`;
          const entry: TimelineEntry = { atMs: scheduler.nowMs, lane, kind: 'message', text, to };
          this.#mail[this.#mailCount++ % MESSAGES_MAX] = entry;
          this.#inFlight.getOrInsert(identityOf(message), []).push(entry);
        }
      },
      onArrive: (message) => {
        const entry = this.#inFlight.get(identityOf(message))?.shift();
        if (entry !== undefined) {
          entry.untilMs = scheduler.nowMs;
        }
      },
      onStart: (id) => this.add(id, 'note', 'started'),
    };
  }

  /** In the order of time. */
  get entries(): readonly TimelineEntry[] {
    return [...this.#entries, ...this.#mail].sort((a, b) => a.atMs - b.atMs);
  }

  note(text: string): void {
    this.add(0, 'note', text);
  }

  /** @param forMs how long it lasts */
  fault(text: string, lane: number, forMs: number): void {
    this.add(lane, 'fault', text, { untilMs: this.#scheduler.nowMs + forMs });
  }

  /** Notes a command that PD sends to the leader of a region. */
  command({ regionId, step }: { readonly regionId: number; readonly step: unknown }): void {
    if (this.#isKept) {
      this.add(0, 'region', `r${regionId} ${JSON.stringify(step, jsonBytes)}`);
    }
  }

  add(lane: number, kind: TimelineEntry['kind'], text: string, more: Partial<TimelineEntry> = {}): void {
    if (this.#isKept && this.#entries.length < ENTRIES_MAX) {
      this.#entries.push({ atMs: this.#scheduler.nowMs, lane, kind, text, ...more });
    }
  }

  #noteRoles({ machines }: Cluster, node: number): void {
    for (const { region, peerId, role, term, state } of machines.get(node)?.store?.status() ?? []) {
      const { id, epoch, range } = region;
      const text = `r${id} v${epoch.version}:${epoch.confVer} [${escapeKey(range.start)},${escapeKey(range.end)}) peer ${peerId} ${role} t${term} ${state} of ${formatRegion(region)}`;
      if (this.#roles.get(`${node}/${id}`) !== text) {
        this.#roles.set(`${node}/${id}`, text);
        this.add(node, 'role', text, { region: { id, ...epoch, range, isMerging: state === 'merging' } });
      }
    }
  }
}

function identityOf({ from, to, regionId, body }: PeerMessage): string {
  const what = body.type === 'raft' ? [body.message.type, body.message.term, body.message.index] : [body.type];
  return [regionId, from.id, to.id, ...what].join(' ');
}

const jsonBytes = (_: string, value: unknown): unknown => (value instanceof Uint8Array ? escapeKey(value) : value);
