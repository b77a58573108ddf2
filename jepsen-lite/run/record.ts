/**
 * What a run writes down, line by line as it happens, and how it is read again. The verdict is a function of these files
 * alone. All times count from the start of the run, on one monotonic clock.
 */
import { existsSync, openSync, readFileSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import type { MergePathFields } from '../../src/meta/merge-path.ts';
import type { RestoredPoint } from '../checker/archive.ts';
import type { Delivery } from '../checker/changes.ts';
import { type HistoryEvent, HistoryRecorder, parseJsonl } from '../history.ts';
import type { Plan } from './plan.ts';
import type { Finding } from './verdict.ts';

/** A strike of a fault, or a change of regions. */
export interface NemesisEvent {
  readonly atMs: number;
  readonly what: string;
  readonly target: string;
  /** What was seen to follow from it. */
  readonly result: string;
  readonly tookMs: number;
  readonly hadEffect: boolean;
  /** From the strike until every region had acknowledged a write that began after it. */
  readonly firstSuccessMs?: number | undefined;
}

export interface RegionSpan {
  readonly id: number;
  readonly start: string;
  /** '' = no end. */
  readonly end: string;
}

export type Phase = 'before' | 'during' | 'after' | 'reading' | 'done';

type NoteContent =
  | { readonly type: 'phase'; readonly phase: Phase }
  /** Noted at once, so that a strike which ends the run is known, too. */
  | { readonly type: 'strike'; readonly what: string; readonly target: string }
  /** From now on, the workload `txn-affinity` uses the accounts with this prefix. */
  | { readonly type: 'bank'; readonly prefix: string }
  | { readonly type: 'layout'; readonly regions: readonly RegionSpan[] }
  | ({ readonly type: 'merge-path'; readonly store: string } & MergePathFields)
  | ({ readonly type: 'finding' } & Finding)
  | ({ readonly type: 'restore-point' } & RestoredPoint)
  | ({ readonly type: 'delivery' } & Delivery);
export type Note = NoteContent & { readonly atMs: number };

export interface RunRecord {
  /** Undefined where there is only a history. */
  readonly plan: Plan | undefined;
  readonly events: readonly HistoryEvent[];
  readonly nemesis: readonly NemesisEvent[];
  readonly notes: readonly Note[];
}

export const notesOf = <T extends Note['type']>({ notes }: RunRecord, type: T): Extract<Note, { type: T }>[] =>
  notes.filter((note): note is Extract<Note, { type: T }> => note.type === type);

/** Infinity if the run did not get so far. */
export const startOf = (record: RunRecord, phase: Phase): number =>
  notesOf(record, 'phase').find((note) => note.phase === phase)?.atMs ?? Infinity;

/** Databases and programs of a run: all that is large. */
export const dataOf = (directory: string): string => join(directory, 'data');

function appender(path: string): (line: string) => void {
  const file = openSync(path, 'a');
  return (line) => void writeSync(file, `${line}\n`);
}

export class Recorder implements RunRecord {
  readonly plan: Plan;
  readonly history: HistoryRecorder;
  readonly nemesis: NemesisEvent[] = [];
  readonly notes: Note[] = [];
  readonly #startMs: number = performance.now();
  readonly #writeNemesis: (line: string) => void;
  readonly #writeNote: (line: string) => void;

  constructor(directory: string, plan: Plan) {
    this.plan = plan;
    this.history = new HistoryRecorder(
      () => Math.round((performance.now() - this.#startMs) * 1e6),
      appender(join(directory, 'history.jsonl')),
    );
    this.#writeNemesis = appender(join(directory, 'nemesis.jsonl'));
    this.#writeNote = appender(join(directory, 'notes.jsonl'));
  }

  get events(): readonly HistoryEvent[] {
    return this.history.events;
  }

  nowMs(): number {
    return Math.floor(performance.now() - this.#startMs);
  }

  did(event: NemesisEvent): void {
    this.nemesis.push(event);
    this.#writeNemesis(JSON.stringify(event));
  }

  note(content: NoteContent): Note {
    const note = { atMs: this.nowMs(), ...content };
    this.notes.push(note);
    this.#writeNote(JSON.stringify(note));
    return note;
  }
}

/** A writer that was killed may have left half a line. */
function wholeLines(path: string): string {
  const text = existsSync(path) ? readFileSync(path, 'utf8') : '';
  return text.slice(0, text.lastIndexOf('\n') + 1);
}

const readLines = <T>(path: string): T[] =>
  wholeLines(path)
    .split('\n')
    .slice(0, -1)
    .map((line) => JSON.parse(line) as T);

export const readPlan = (directory: string): Plan =>
  JSON.parse(readFileSync(join(directory, 'plan.json'), 'utf8')) as Plan;

/** @throws if the directory holds no run, or a line is malformed */
export function readRecord(directory: string): RunRecord {
  const history = join(directory, 'history.jsonl');
  if (!existsSync(join(directory, 'plan.json'))) {
    return { plan: undefined, events: parseJsonl(readFileSync(history, 'utf8')), nemesis: [], notes: [] };
  }
  const record = {
    plan: readPlan(directory),
    events: parseJsonl(wholeLines(history)),
    nemesis: readLines<NemesisEvent>(join(directory, 'nemesis.jsonl')),
    notes: readLines<Note>(join(directory, 'notes.jsonl')),
  };
  const endMs = record.notes.at(-1)?.atMs ?? 0;
  for (const { atMs, what, target } of notesOf(record, 'strike')) {
    if (!record.nemesis.some((event) => event.atMs === atMs && event.what === what)) {
      record.nemesis.push({
        atMs,
        what,
        target,
        result: 'the run ended meanwhile',
        tookMs: endMs - atMs,
        hadEffect: false,
      });
    }
  }
  record.nemesis.sort((a, b) => a.atMs - b.atMs);
  return record;
}
