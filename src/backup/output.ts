/** What a backup is written to: an object store (`repository.ts`), or a tar archive (`tar/tar-output.ts`). */
import type { BackupOrigin, Manifest, RangeFile } from './format/manifest.ts';

export interface BackupOutput extends AsyncDisposable {
  /** The location, for messages. */
  readonly name: string;
  /** If the backup resumes an earlier one, this is the origin of that one. */
  readonly origin: BackupOrigin;
  /** The range files that an earlier run has completed. */
  readonly earlierFiles: readonly RangeFile[];
  /** A region that needs more bytes is saved in several files. */
  readonly fileBytesTarget: number;
  /** Discards all range files and begins again. */
  restart(origin: BackupOrigin): Promise<void>;
  /** Returns the name of the new file. An error of `content` is passed on, and leaves no file. */
  writeRange(content: AsyncIterable<Uint8Array>): Promise<string>;
  /** Notes that these files hold one whole region, so that a later run need not read it again. Returns false if that has failed. */
  checkpoint(files: readonly RangeFile[]): Promise<boolean>;
  /** Whether a later run would find files that it can keep. */
  hasRecordedFiles(): Promise<boolean>;
  /** Writes the documents or the task groups. */
  writeText(name: string, text: string): Promise<void>;
  /** Writes the manifest, which completes the backup. */
  finish(manifest: Manifest): Promise<void>;
}
