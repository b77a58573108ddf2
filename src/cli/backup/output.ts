/** Where a backup is written: a directory, which can be gone on with, or one stream. */
import type { BackupOrigin, Manifest, RangeFile } from './format/manifest.ts';

/** One range file while it is written. */
export interface RangeOutput {
  readonly name: string;
  write(bytes: Uint8Array): Promise<void>;
  /** The file is whole. When this resolves, no crash takes it away. */
  keep(file: RangeFile): Promise<void>;
  discard(): Promise<void>;
}

export interface BackupOutput {
  /** What the backup is of, as the run that began it found it. */
  readonly origin: BackupOrigin;
  /** Range files that an earlier run left here. */
  readonly files: readonly RangeFile[];
  /** Longest range file; a region that needs more gets several. */
  readonly fileBytesMax: number;
  /** Discards all range files and begins again. Returns false if they cannot be taken back. */
  restart(origin: BackupOrigin): Promise<boolean>;
  openRange(): Promise<RangeOutput>;
  writeDocuments(text: string): Promise<void>;
  writeGroups(text: string): Promise<void>;
  /** Makes it a finished backup. */
  finish(manifest: Manifest): Promise<void>;
  /** Gives everything back, whether the backup is finished or not. */
  close(): Promise<void>;
}
