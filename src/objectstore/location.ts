/** Turns the location that a user gives into an object store. */
import { AppError } from '../base/app-error.ts';
import { withoutUrlCredentials } from '../base/credentials.ts';
import { DirectoryStore } from './directory.ts';
import { encryptedStore, plainStore } from './encrypted.ts';
import type { ObjectStore } from './object-store.ts';
import { S3Store } from './s3.ts';

// It does not extend the options of `s3.ts`, whose declarations need the optional S3 package.
export interface LocationOptions {
  /** The URL of an S3-compatible server. */
  readonly endpoint?: string | undefined;
  /** The region of the bucket. */
  readonly region?: string | undefined;
  /** Accepts a server without conditional writes. The caller must then ensure that only one process writes to the location. */
  readonly singleWriter?: boolean | undefined;
  /** A file with one age secret key on each line. All of them decrypt, and the last one encrypts. Default: no encryption. */
  readonly keyFile?: string | undefined;
}

const schemeOf = (location: string): string | undefined =>
  /^([a-z][a-z\d+.-]+):\/\//i.exec(location)?.[1]?.toLowerCase();

/** Whether a location is a URL, and not a path of the file system. */
export const isUrl = (location: string): boolean => schemeOf(location) !== undefined;

/**
 * Opens a directory or `s3://bucket/path`. It checks the key file, the bucket and the credentials, and writes nothing. Reading an
 * object throws `WrongKeyError` if the key is wrong or missing, or if the object is not encrypted although a key was given.
 */
export async function openLocation(location: string, options: LocationOptions = {}): Promise<ObjectStore> {
  const store = await openStore(location, options);
  return options.keyFile === undefined ? plainStore(store) : encryptedStore(store, options.keyFile);
}

/** A mistyped URL is refused, because as a directory it would keep the backup on this machine. */
async function openStore(location: string, { endpoint, region, singleWriter }: LocationOptions): Promise<ObjectStore> {
  const scheme = schemeOf(location);
  if (scheme === 's3') {
    return S3Store.open(location, { endpoint, region, singleWriter });
  }
  const hint = 'give a directory, or s3://BUCKET/PATH with the option endpoint for a server other than Amazon S3';
  if (scheme !== undefined) {
    throw new AppError('InvalidArgument', `locations that begin with ${scheme}:// are not supported`, { hint });
  }
  if (location.trim() === '') {
    throw new AppError('InvalidArgument', 'the location is empty', { hint: `${hint}; the working directory is .` });
  }
  if (/^\s*(s3a?|gs|https?)(:|\/\/)|^\s*[a-z][a-z\d+.-]+:[/\\]/i.test(location)) {
    const shown = withoutUrlCredentials(location);
    throw new AppError('InvalidArgument', `the location ${shown} looks like a mistyped URL`, {
      hint: `write s3://BUCKET/PATH, or ./${shown} for a directory with this name`,
    });
  }
  if (endpoint !== undefined || region !== undefined) {
    throw new AppError('InvalidArgument', `${location} is a directory, but an endpoint or region was given`, { hint });
  }
  return new DirectoryStore(location);
}
