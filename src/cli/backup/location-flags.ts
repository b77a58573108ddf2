/** The flags of every command that reads or writes a backup or an archive. Pass their values to `openLocation`. */
import { Option } from 'commander';
import type { BackupTarget } from '../../backup/create/create.ts';
import type { BackupSource } from '../../backup/reader.ts';
import { kindOfPath } from '../../objectstore/directory.ts';
import { isUrl, openLocation } from '../../objectstore/location.ts';
import { flag } from '../common-options.ts';
import { UsageError } from '../failure.ts';
import type { Session } from '../session.ts';

export interface LocationFlags {
  readonly endpoint?: string;
  readonly region?: string;
  readonly keyFile?: string;
  readonly singleWriter?: boolean;
}

/** The endpoint and the region have the variables of AWS instead of `BRAID_` ones. In other commands, `--region` is a region's id. */
export const locationFlags = (): Option[] => [
  new Option('--endpoint <url>', 'URL of an S3-compatible server (default: AWS_ENDPOINT_URL, or Amazon S3)'),
  new Option('--region <name>', 'region of the S3 bucket (default: AWS_REGION)'),
  flag('--key-file <file>', 'encrypt and decrypt with the age keys in this file'),
  flag('--single-writer', 'accept an S3 server without conditional writes; no other process may write there'),
];

/** Opens what `braid backup` writes to. */
export async function targetOf(session: Session, dir: string, flags: LocationFlags): Promise<BackupTarget> {
  if (dir !== '-') {
    return openLocation(dir, flags);
  }
  refuseForTar(flags);
  return { tar: (bytes) => session.io.stdout.write(bytes) };
}

/** Opens the backup that a command reads. A path that is no directory is left to the library, which reads it as a tar file. */
export async function sourceOf(session: Session, dir: string, flags: LocationFlags): Promise<BackupSource> {
  const kind = dir === '-' ? 'file' : isUrl(dir) ? 'url' : await kindOfPath(dir);
  if (kind === 'url' || kind === 'directory') {
    return openLocation(dir, flags);
  }
  if (kind === 'file') {
    refuseForTar(flags);
  }
  return dir === '-' ? { tar: session.io.stdin } : dir;
}

/** Ignoring the key would write in plain text what the user wanted encrypted. */
function refuseForTar({ keyFile, endpoint, region }: LocationFlags): void {
  if ((keyFile ?? endpoint ?? region) !== undefined) {
    throw new UsageError(
      '--key-file, --endpoint and --region cannot be used with a tar archive',
      'give a directory or s3://BUCKET/PATH, or pipe the archive through "age"',
    );
  }
}
