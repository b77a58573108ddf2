/** The cluster as the server's events tell it, and whether they still come. */
import { type Context, createContext } from 'preact';
import { useContext } from 'preact/hooks';
import type { Changes, EventRow, Frame, LoadRow, OperatorRow, RegionRow, Summary, Visitor } from '../model.ts';
import { ask, NotAdmittedError, request } from './requests.ts';

/** The server sends twice a second. */
const SILENCE_MS = 3_500;
/** Then the connection is taken for dead. */
const GIVE_UP_MS = 15_000;
const RECONNECT_MS = 1_000;
const SILENT = 'PD is not sending updates';

export interface Cluster extends Summary {
  /** By the server's clock. */
  readonly nowMs: number;
  /** In key order. */
  readonly regionRows: readonly RegionRow[];
  /** Latest first, as the events. */
  readonly operators: readonly OperatorRow[];
  readonly events: readonly EventRow[];
  /** Oldest first. */
  readonly load: readonly LoadRow[];
  /** The operators that have the reports of their stores. */
  readonly merges: readonly OperatorRow[];
}

export interface Live {
  readonly cluster?: Cluster;
  readonly visitor?: Visitor;
  readonly seenUnixMs?: number;
  readonly trouble?: string | undefined;
  /** Why the server shows nothing to this visitor. */
  readonly refusal?: string;
}

export const LiveContext: Context<Live> = createContext<Live>({});

/** For views, which are drawn only once there is one. */
export const useCluster = (): Cluster => useContext(LiveContext).cluster as Cluster;

function changed<Row extends { readonly id: number }>(
  rows: readonly Row[],
  { put, gone }: Changes<Row> = { put: [], gone: [] },
  order: (a: Row, b: Row) => number,
): readonly Row[] {
  const old = new Set([...gone, ...put.map(({ id }) => id)]);
  return old.size === 0 ? rows : [...rows.filter(({ id }) => !old.has(id)), ...put].sort(order);
}

/** `EventSource` cannot send the token. */
async function* frames(signal: AbortSignal, onBytes: () => void): AsyncGenerator<Frame> {
  const { body } = await request('live', { signal });
  const reader = body?.pipeThrough(new TextDecoderStream()).getReader();
  let rest = '';
  for (let part = await reader?.read(); part?.done === false; part = await reader?.read()) {
    onBytes();
    const events = (rest + part.value).split('\n\n');
    rest = events.pop() ?? '';
    yield* events.map((event) => JSON.parse(event.slice('data: '.length)) as Frame);
  }
}

async function followConnection(tell: (news: Live) => void): Promise<void> {
  const connection = new AbortController();
  let timers: ReturnType<typeof setTimeout>[] = [];
  const heard = (): void => {
    timers.forEach(clearTimeout);
    timers = [
      setTimeout(() => tell({ trouble: SILENT }), SILENCE_MS),
      setTimeout(() => connection.abort(), GIVE_UP_MS),
    ];
  };
  try {
    heard();
    tell({ visitor: await ask<Visitor>('visitor') });
    let rows: Omit<Cluster, keyof Summary | 'nowMs'> = {
      regionRows: [],
      operators: [],
      events: [],
      load: [],
      merges: [],
    };
    let summary: Summary | undefined;
    for await (const frame of frames(connection.signal, heard)) {
      summary = frame.summary ?? summary;
      rows = {
        regionRows: changed(rows.regionRows, frame.regions, (a, b) => (a.start < b.start ? -1 : 1)),
        operators: changed(rows.operators, frame.operators, (a, b) => b.startUnixMs - a.startUnixMs),
        events: changed(rows.events, frame.events, (a, b) => b.id - a.id),
        load: changed(rows.load, frame.load, (a, b) => a.id - b.id),
        merges: frame.merges ?? rows.merges,
      };
      const { trouble, seenUnixMs, unixMs: nowMs } = frame;
      const operators = rows.operators.map((row) => rows.merges.find(({ id }) => id === row.id) ?? row);
      const cluster = summary && { ...summary, ...rows, operators, nowMs };
      tell({ trouble, ...(cluster && { seenUnixMs, cluster }) });
      // A browser has six connections to a server for all of its tabs.
      if (document.hidden) {
        return;
      }
    }
  } finally {
    timers.forEach(clearTimeout);
    connection.abort();
  }
}

/** Goes on for as long as the visitor is let in. */
export async function follow(tell: (news: Live) => void): Promise<void> {
  for (;;) {
    try {
      await followConnection(tell);
    } catch (error) {
      if (error instanceof NotAdmittedError) {
        return tell({ refusal: error.message });
      }
    }
    if (document.hidden) {
      await new Promise((resolve) => document.addEventListener('visibilitychange', resolve, { once: true }));
    } else {
      tell({ trouble: SILENT });
      await new Promise((resolve) => setTimeout(resolve, RECONNECT_MS));
    }
  }
}
