/** What documents and pins make of the streams. Pure; nothing takes effect here. */
import { rangesEqual } from '../../base/key-range.ts';
import { isArchiveStream, POINT_PINS } from '../../meta/archive.ts';
import { conflict, unreadable } from '../documents/document-refusals.ts';
import type { DocumentResult } from '../documents/resources.ts';
import { type Refusal, type Result, ok, refuse, refused } from '../schedule/verdict.ts';
import { type ParsedStream, type StreamDocument, parseStreamDocument } from './stream-document.ts';
import { type Stream, type StreamChange, type StreamSet, livePins, streamNamed } from './stream.ts';

/** Every store is told all of them with each report. */
const STREAMS_MAX = 1_024;
const PINS_MAX = 1_024;
const HOLDER_CHARS_MAX = 256;

export interface StreamsView {
  readonly streams: StreamSet;
  readonly wallMs: number;
}

export interface StreamsPlan {
  readonly results: readonly DocumentResult<StreamDocument>[];
  readonly changes: { readonly streams?: StreamChange };
}

export const streamNotFound = (name: string): Refusal =>
  refuse('ResourceNotFound', `there is no stream ${name}`, 'list the streams: braid stream list', { name });

export const streamDocument = (stream: Stream): StreamDocument => ({ kind: 'Stream', stream });

export function planStreams(view: StreamsView, documents: readonly unknown[]): StreamsPlan {
  const { version, all } = view.streams;
  const draft = new Map(all.map((stream) => [stream.name, stream]));
  const results = documents.map((document): DocumentResult<StreamDocument> => {
    const parsed = parseStreamDocument(document);
    if (parsed.type === 'refused') {
      return unreadable(document, parsed.refusal);
    }
    const refusal = admit(view, draft, parsed.value);
    if (refusal !== undefined) {
      return unreadable(document, refusal);
    }
    const { name, spec, warnings } = parsed.value;
    const before = draft.get(name);
    const isSame =
      before?.values === spec.values &&
      before.retentionMs === spec.retentionMs &&
      before.retentionMaxMs === spec.retentionMaxMs;
    const after = isSame
      ? before
      : { name, createdWallMs: view.wallMs, pins: [], ...before, ...spec, version: version + 1 };
    draft.set(name, after);
    return {
      kind: 'Stream',
      name,
      outcome: isSame ? 'unchanged' : before === undefined ? 'created' : 'changed',
      refusal: undefined,
      warnings,
      before: before === undefined ? undefined : streamDocument(before),
      after: streamDocument(after),
    };
  });
  const puts = [...draft.values()].filter((stream) => stream.version > version);
  return { results, changes: puts.length === 0 ? {} : { streams: { baseVersion: version, puts, deletes: [] } } };
}

function admit(
  view: StreamsView,
  draft: ReadonlyMap<string, Stream>,
  { name, spec, resourceVersion }: ParsedStream,
): Refusal | undefined {
  const before = draft.get(name);
  if (before === undefined && draft.size >= STREAMS_MAX) {
    return refuse(
      'OutOfRange',
      `a cluster has at most ${STREAMS_MAX} streams`,
      'let one stream cover a shorter prefix',
    );
  }
  if (before !== undefined && !rangesEqual(before.range, spec.range)) {
    return refuse(
      'Conflict',
      `stream ${name} already exists with other keys, and the positions of its consumers depend on its range`,
      `give the range that "braid ctl export stream ${name}" shows, choose another name, or drop it first: braid stream drop ${name}`,
      { name },
    );
  }
  return conflict('Stream', name, streamNamed(view.streams, name)?.version ?? 0, resourceVersion);
}

/** @param expectVersion 0 is not checked */
export function planStreamDelete(streams: StreamSet, name: string, expectVersion: number): Result<StreamsPlan> {
  const stream = streamNamed(streams, name);
  if (stream === undefined) {
    return refused(streamNotFound(name));
  }
  const refusal = conflict('Stream', name, stream.version, expectVersion === 0 ? undefined : expectVersion);
  if (refusal !== undefined) {
    return refused(refusal);
  }
  const before = streamDocument(stream);
  return ok({
    results: [{ kind: 'Stream', name, outcome: 'deleted', refusal, warnings: [], before, after: undefined }],
    changes: { streams: { baseVersion: streams.version, puts: [], deletes: [name] } },
  });
}

export interface PinWish {
  readonly stream: string;
  readonly holder: string;
  /** Undefined takes the pin away. */
  readonly fromMs: number | undefined;
}

export function planPin(
  streams: StreamSet,
  { stream: name, holder, fromMs }: PinWish,
  nowMs: number,
): Result<StreamChange> {
  const stream = streamNamed(streams, name);
  if (stream === undefined) {
    return refused(streamNotFound(name));
  }
  const others = livePins(stream, nowMs).filter((pin) => pin.holder !== holder);
  // A delayed request must not look like a rollback of the cluster.
  const floor =
    POINT_PINS.includes(holder) && isArchiveStream(name) ? stream.pins.find((pin) => pin.holder === holder) : undefined;
  const pins =
    fromMs === undefined
      ? others
      : [...others, { holder, fromMs: Math.max(fromMs, floor?.fromMs ?? fromMs), setAtMs: Math.floor(nowMs) }];
  if (holder === '' || holder.length > HOLDER_CHARS_MAX || pins.length > PINS_MAX) {
    const message = `a stream has at most ${PINS_MAX} pins, named with 1 to ${HOLDER_CHARS_MAX} characters`;
    return refused(refuse('OutOfRange', message, `see its pins: braid stream show ${name}`));
  }
  return ok({ baseVersion: streams.version, puts: [{ ...stream, pins }], deletes: [] });
}
