/** A stream is a range whose changes are retained while no consumer reads them. Lagging consumers set pins on it. */
import type { KeyRange } from '../../base/key-range.ts';
import type { StreamOrder } from '../../meta/capture.ts';

export const STREAM_VALUES = ['keys', 'new', 'old+new'] as const;
/** A consumer that was not heard of for so long holds nothing back. */
const PIN_LASTS_MS = 86_400_000;

export interface StreamSpec {
  readonly range: KeyRange;
  readonly values: (typeof STREAM_VALUES)[number];
  readonly retentionMs: number;
  /** No pin keeps a change longer. */
  readonly retentionMaxMs: number;
}

/** Both times are cluster time. */
export interface Pin {
  readonly holder: string;
  readonly fromMs: number;
  readonly setAtMs: number;
}

export interface Stream extends StreamSpec {
  readonly name: string;
  /** Of the spec; pins leave it alone. */
  readonly version: number;
  readonly createdWallMs: number;
  readonly pins: readonly Pin[];
}

export interface StreamSet {
  /** Grows with every change. */
  readonly version: number;
  /** In the order of their names. */
  readonly all: readonly Stream[];
}

export interface StreamChange {
  readonly baseVersion: number;
  readonly puts: readonly Stream[];
  readonly deletes: readonly string[];
}

export const NO_STREAMS: StreamSet = { version: 0, all: [] };

export const streamNamed = ({ all }: StreamSet, name: string): Stream | undefined =>
  all.find((stream) => stream.name === name);

export function changeStreams({ version, all }: StreamSet, { puts, deletes }: StreamChange): StreamSet {
  const gone = new Set([...deletes, ...puts.map(({ name }) => name)]);
  const kept = all.filter(({ name }) => !gone.has(name));
  return { version: version + 1, all: [...kept, ...puts].sort((a, b) => (a.name < b.name ? -1 : 1)) };
}

export const livePins = ({ pins }: Stream, nowMs: number): readonly Pin[] =>
  pins.filter(({ setAtMs }) => nowMs - setAtMs < PIN_LASTS_MS);

export function orderOf(stream: Stream, nowMs: number): StreamOrder {
  const wantedMs = Math.max(stream.retentionMs, ...livePins(stream, nowMs).map(({ fromMs }) => nowMs - fromMs));
  return {
    range: stream.range,
    keepsPrevious: stream.values === 'old+new',
    keepsMs: Math.ceil(Math.min(wantedMs, stream.retentionMaxMs)),
  };
}

/**
 * The cluster time at which a change from `changeMs` may be deleted, which is the inverse of {@link orderOf}.
 * @param isRenewed a running consumer keeps renewing its pin
 */
export function retainedUntilMs(stream: Stream, changeMs: number, isRenewed: boolean): number {
  const pinEnds = stream.pins.filter(({ fromMs }) => fromMs <= changeMs).map(({ setAtMs }) => setAtMs + PIN_LASTS_MS);
  const wantedMs = isRenewed ? Number.POSITIVE_INFINITY : Math.max(changeMs + stream.retentionMs, ...pinEnds);
  return Math.min(wantedMs, changeMs + stream.retentionMaxMs);
}
