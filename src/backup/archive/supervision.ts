/** Keeps the archive's stream and pin, tells PD how far the archive is, and notices when the cluster has lost its past. */
import { RefusedError } from '../../client/core/errors.ts';
import { ARCHIVE_PIN, POINT_PINS } from '../../meta/archive.ts';
import { TERMS_AHEAD } from '../../meta/region.ts';
import { earlierTs, tsAt } from '../../meta/timestamp.ts';
import { type ArchiveJob, ChainBrokenError } from './job.ts';
import { createdMsOf } from './manifest.ts';

/** The pin keeps what the archive still needs, so the stream itself keeps little. */
const STREAM_RETENTION_MS = 600_000;

const pointPinOf = (pinMs: number): string => POINT_PINS[pinMs % 2] as string;

/** Creates the stream for a new chain. For an existing one, checks that the stream is still the same. */
export async function requireStream(job: ArchiveJob): Promise<void> {
  const { writer, range } = job;
  const { admin, limits } = job.cluster;
  const { stream: name, streamCreatedMs, position, pointPinMs = 0 } = writer.draft;
  let stream = (await job.persist(() => admin.streams.list(limits))).find((one) => one.name === name);
  if (position !== null && stream?.createdUnixMs !== streamCreatedMs) {
    throw new ChainBrokenError('its stream was dropped, or PD was rebuilt');
  }
  const pin = stream?.pins.find(({ holder }) => holder === pointPinOf(pointPinMs));
  if (position !== null && (pin?.fromUnixMs ?? 0) < pointPinMs) {
    throw new ChainBrokenError('the cluster was rolled back, or has had no restore point for a day');
  }
  stream ??= await job.persist(() =>
    admin.streams.create(name, { ...limits, range, retentionMs: STREAM_RETENTION_MS }),
  );
  const createdMs = Math.min(createdMsOf(writer.draft), stream.createdUnixMs);
  writer.update({ createdMs, streamCreatedMs: stream.createdUnixMs });
}

/**
 * Leaves a trace of a restore point in PD. A cluster that was rolled back to before the point lacks the trace, whereas its
 * changes continue without a gap. A repeated call may reach the cluster only after its rollback, so the call leaves the previous
 * trace alone, and that trace is checked afterward.
 */
export async function raisePointPin(job: ArchiveJob, pointMs: number): Promise<void> {
  const { writer } = job;
  const { admin, limits } = job.cluster;
  const { stream, pointPinMs: previousMs = 0 } = writer.draft;
  const leastMs = Math.max(Math.floor(pointMs), previousMs + 1);
  const pointPinMs = pointPinOf(leastMs) === pointPinOf(previousMs) ? leastMs + 1 : leastMs;
  await job.persist(async () => {
    try {
      await admin.streams.pin(stream, pointPinOf(pointPinMs), tsAt(pointPinMs), limits);
    } finally {
      // This also explains a refusal, if the stream was dropped.
      await requireStream(job);
    }
  });
  writer.update({ pointPinMs });
}

/** An unsafe recovery can drop writes that the archive already holds, without a gap in the changes. It raises the term far. */
export async function checkTerms(job: ArchiveJob): Promise<void> {
  const { writer, range } = job;
  const { admin, limits } = job.cluster;
  const { regions } = await job.persist(() => admin.regions({ ...limits, ...range }));
  const { terms, position } = writer.draft;
  const high = regions.filter(({ term }) => term >= TERMS_AHEAD / 2);
  const recovered = high.find(({ id, term }) => term - (terms[id] ?? 0) >= TERMS_AHEAD);
  // A new leader of PD does not know the term of a region before its first heartbeat.
  const known = regions.flatMap(({ id, term }) =>
    terms[id] === undefined || term > 0 ? [] : [[id, terms[id]] as const],
  );
  writer.update({ terms: Object.fromEntries([...known, ...high.map(({ id, term }) => [id, term] as const)]) });
  if (recovered !== undefined && position !== null) {
    throw new ChainBrokenError(`region ${recovered.id} was recovered after it had lost its majority`);
  }
}

/** @param storedRevision the stores may forget the changes up to it */
export async function report(job: ArchiveJob, storedRevision: bigint): Promise<void> {
  const { admin, limits } = job.cluster;
  const { store, committed } = job.writer;
  const { stream, newest, holes } = committed;
  const status = {
    location: store.describe(),
    damage: job.damage,
    newestPointUnixMs: newest?.untilMs,
    holes: holes.map(({ fromMs, untilMs, reason }) => ({
      fromUnixMs: fromMs,
      untilUnixMs: untilMs ?? undefined,
      reason,
    })),
  };
  // After a failover, PD takes the pin for the newest point until the next report.
  const revision = newest === null ? storedRevision : earlierTs(storedRevision, tsAt(newest.untilMs));
  try {
    await job.persist(() => admin.streams.pin(stream, ARCHIVE_PIN, revision, limits));
    await job.persist(() => admin.streams.reportArchive(stream, status, limits));
  } catch (error) {
    // The next check of the stream says what has happened to it.
    if (!(error instanceof RefusedError)) {
      throw error;
    }
    await job.onEvent({ type: 'retrying', error });
  }
}
