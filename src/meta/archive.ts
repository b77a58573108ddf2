/** What PD knows of archives. Each archive follows one stream, and the name of that stream marks it as an archive's. */
import { assert } from '../base/assert.ts';

const STREAM_PREFIX = 'braid-archive-';
const STREAM_NAME: RegExp = new RegExp(`^${STREAM_PREFIX}[0-9a-f]{12}$`);

/** The holder of the pin that an archiver sets on its stream, at or before its newest restore point. */
export const ARCHIVE_PIN = 'archive';

/** The holders of two pins that an archiver raises in turn, one for each restore point. PD never lowers them, so a lower one shows a rollback. */
export const POINT_PINS: readonly string[] = ['archive-point-even', 'archive-point-odd'];

export const isArchiveStream = (name: string): boolean => STREAM_NAME.test(name);

/** @param id the id of the archive, which begins with at least 12 lowercase hexadecimal digits */
export function archiveStreamName(id: string): string {
  const name = STREAM_PREFIX + id.slice(0, 12);
  assert(isArchiveStream(name), 'the id of an archive begins with 12 hexadecimal digits', { id });
  return name;
}

/** A span of cluster time to which an archive cannot be restored. */
export interface ArchiveHole {
  readonly fromUnixMs: number;
  /** Undefined while the hole is open, which it is until the archive has a later restore point. */
  readonly untilUnixMs: number | undefined;
  readonly reason: string;
}

/** What an archiver regularly tells PD. */
export interface ArchiveReport {
  /** The directory or URL of the archive. It must contain no secret. */
  readonly location: string;
  readonly newestPointUnixMs: number | undefined;
  /** The holes within the archive's retention, oldest first. */
  readonly holes: readonly ArchiveHole[];
  /** What the archiver has recently found missing or corrupt in its storage. */
  readonly damage?: string | undefined;
}

export interface ArchiveStatus extends Omit<ArchiveReport, 'location'> {
  /** Undefined if the archiver has not reported to the current PD leader. The newest point is then estimated from its pin. */
  readonly location: string | undefined;
  /** The age of the newest restore point, or of the stream if there is no point. */
  readonly ageMs: number;
}

export const isOpenHole = ({ untilUnixMs }: ArchiveHole): boolean => untilUnixMs === undefined;
