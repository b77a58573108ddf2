/**
 * Keeps the last report of each archiver for one leadership, and derives the health of the archives. The streams decide which
 * archives exist, so an archiver that died before this leader was elected is noticed too.
 */
import { formatAge } from '../../base/units.ts';
import {
  ARCHIVE_PIN,
  type ArchiveReport,
  type ArchiveStatus,
  isArchiveStream,
  isOpenHole,
} from '../../meta/archive.ts';
import type { Problem } from '../cluster/statistics.ts';
import type { Refusal } from '../schedule/verdict.ts';
import { streamNotFound } from './stream-plan.ts';
import type { Stream } from './stream.ts';

/** An idle archive makes a restore point once a minute. */
const POINT_AGE_MAX_MS = 300_000;
/** Reports are held in memory and sent with every list of streams, so their size is limited. */
const HOLES_MAX = 32;
const TEXT_CHARS_MAX = 512;

export class ArchiveMonitor {
  readonly #streams: () => readonly Stream[];
  /** The creation time tells a stream from an earlier one of the same name. */
  readonly #reports: Map<string, ArchiveReport & { readonly createdWallMs: number }> = new Map();

  constructor(streams: () => readonly Stream[]) {
    this.#streams = streams;
  }

  get streams(): readonly Stream[] {
    return this.#streams().filter(({ name }) => isArchiveStream(name));
  }

  report(name: string, { location, newestPointUnixMs, holes, damage }: ArchiveReport): Refusal | undefined {
    const streams = new Map(this.streams.map((stream) => [stream.name, stream]));
    for (const reported of this.#reports.keys()) {
      if (!streams.has(reported)) {
        this.#reports.delete(reported);
      }
    }
    const stream = streams.get(name);
    if (stream === undefined) {
      return streamNotFound(name);
    }
    this.#reports.set(name, {
      createdWallMs: stream.createdWallMs,
      location: location.slice(0, TEXT_CHARS_MAX),
      newestPointUnixMs,
      damage: damage?.slice(0, TEXT_CHARS_MAX),
      holes: holes.slice(-HOLES_MAX).map((hole) => ({ ...hole, reason: hole.reason.slice(0, TEXT_CHARS_MAX) })),
    });
    return undefined;
  }

  statusOf({ name, createdWallMs, pins }: Stream, nowMs: number): ArchiveStatus {
    const last = this.#reports.get(name);
    const report = last?.createdWallMs === createdWallMs ? last : undefined;
    // An expired pin counts too: it shows when the archiver stopped.
    const newestPointUnixMs =
      report === undefined ? pins.find(({ holder }) => holder === ARCHIVE_PIN)?.fromMs : report.newestPointUnixMs;
    return {
      location: report?.location,
      newestPointUnixMs,
      ageMs: Math.max(0, Math.floor(nowMs - (newestPointUnixMs ?? createdWallMs))),
      holes: report?.holes ?? [],
      damage: report?.damage,
    };
  }

  problems(nowMs: number): Problem[] {
    return this.streams.flatMap((stream) => problemsOf(stream.name, this.statusOf(stream, nowMs), nowMs));
  }
}

/** A closed hole is no problem, because nothing can be done about it. */
function problemsOf(
  stream: string,
  { location, newestPointUnixMs, ageMs, holes, damage }: ArchiveStatus,
  nowMs: number,
): Problem[] {
  const archive = location === undefined ? `the archive of stream ${stream}` : `the archive ${location}`;
  const problems: Problem[] = [];
  if (ageMs > POINT_AGE_MAX_MS) {
    problems.push({
      code: 'ArchiveStale',
      message:
        newestPointUnixMs === undefined
          ? `${archive} has no restore point ${formatAge(ageMs)} after its start`
          : `the newest restore point of ${archive} is ${formatAge(ageMs)} old`,
      hint: `check that "braid archive run" is running, and read its log; if the archive is no longer wanted: braid stream drop ${stream}`,
    });
  }
  const hole = holes.find(isOpenHole);
  if (hole !== undefined) {
    problems.push({
      code: 'ArchiveHole',
      message: `${archive} cannot be restored to a time in the last ${formatAge(Math.max(0, nowMs - hole.fromUnixMs))}: ${hole.reason}`,
      hint: 'keep the archiver running; the hole closes when its new base is complete',
    });
  }
  if (damage !== undefined) {
    problems.push({
      code: 'ArchiveCorrupt',
      message: `${archive} has lost data: ${damage}`,
      hint: `check its storage and its key file; "braid archive verify" lists the times that are lost; if the archive is no longer wanted: braid stream drop ${stream}`,
    });
  }
  return problems;
}
