/** A directory with an authority and what it has signed. An authority is made once and never replaced. */
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { existsSync, linkSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { makeDirectories } from '../../env/real/directories.ts';
import { InputFileError, messageOf } from '../failure.ts';
import { AUTHORITY, filesOf } from './files.ts';
import { type Holder, issue, type KeyedCertificate, newAuthority } from './issue.ts';
import { identityOf } from '../../rpc/grpc/certificate-role.ts';
import { readPem } from './read-pem.ts';
import { withoutPemText } from '../../base/credentials.ts';

const AUTHORITY_VALID_MS: number = 10 * 365 * 86_400_000;
const OTHER_DIRECTORY = 'use --dir with an empty directory to create a new CA';

/** Running processes follow these files, so each appears whole. */
function save(directory: string, name: string, { certificate, key }: KeyedCertificate, replaces: boolean): void {
  const put = (path: string, text: string | Buffer, mode: number): void => {
    const fresh = `${path}.${process.pid}`;
    try {
      writeFileSync(fresh, text, { mode, flag: 'wx', flush: true });
      (replaces ? renameSync : linkSync)(fresh, path);
    } finally {
      rmSync(fresh, { force: true });
    }
  };
  const files = filesOf(directory, name);
  try {
    makeDirectories(directory);
    put(files.key, key.export({ type: 'pkcs8', format: 'pem' }), 0o600);
    put(files.cert, certificate.toString(), 0o644);
  } catch (cause) {
    throw new InputFileError(
      `${files.cert} cannot be written: ${messageOf(cause)}`,
      'use a writable directory, and create one certificate at a time',
      { cause },
    );
  }
}

function readAuthority(directory: string, hint = `put its two files there, or ${OTHER_DIRECTORY}`): KeyedCertificate {
  const files = filesOf(directory, AUTHORITY);
  try {
    const key = createPrivateKey(readFileSync(files.key));
    // While authorities are changed, the file holds the old and the new one.
    const certificate = (
      readFileSync(files.cert, 'latin1').match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? []
    )
      .map((block) => new X509Certificate(block))
      .find((one) => one.ca && one.checkPrivateKey(key));
    if (certificate === undefined) {
      throw new Error(`${files.cert} is not a CA certificate for the key in ${files.key}`);
    }
    if (key.asymmetricKeyType !== 'ec' && key.asymmetricKeyType !== 'rsa') {
      throw new Error(
        `its key has type ${key.asymmetricKeyType}, but this command signs only with elliptic-curve and RSA keys`,
      );
    }
    if (Date.parse(certificate.validTo) <= Date.now()) {
      throw new Error(`it expired on ${certificate.validTo}`);
    }
    return { certificate, key };
  } catch (cause) {
    throw new InputFileError(`the CA in ${directory} cannot sign: ${messageOf(cause)}`, hint, { cause });
  }
}

function presentFile(directory: string, name: string): string | undefined {
  const { cert, key } = filesOf(directory, name);
  return [cert, key].find((path) => existsSync(path));
}

export interface Created {
  readonly isAuthorityNew: boolean;
  readonly until: Date;
  /** The authority ends before the time that was asked for. */
  readonly isShortened: boolean;
}

/** @throws InputFileError */
export function createCertificate(
  directory: string,
  holder: Holder,
  { validMs, replaces }: { readonly validMs: number; readonly replaces: boolean },
): Created {
  const present = presentFile(directory, holder.name);
  if (present !== undefined && !replaces) {
    throw new InputFileError(`${present} already exists`, 'choose another name, or renew it with --replace');
  }
  const nowMs = Date.now();
  const isAuthorityNew = presentFile(directory, AUTHORITY) === undefined;
  if (isAuthorityNew && present !== undefined) {
    throw new InputFileError(
      `the CA that signed ${present} is not in ${directory}`,
      `renew it in the directory that holds the CA, or ${OTHER_DIRECTORY}`,
    );
  }
  if (isAuthorityNew) {
    save(directory, AUTHORITY, newAuthority(nowMs + Math.max(AUTHORITY_VALID_MS, 2 * validMs)), false);
  }
  const authority = readAuthority(directory);
  const untilMs = Math.min(nowMs + validMs, Date.parse(authority.certificate.validTo));
  const issued = issue(authority, holder, untilMs);
  save(directory, holder.name, issued, replaces);
  return { isAuthorityNew, until: new Date(issued.certificate.validTo), isShortened: untilMs < nowMs + validMs };
}

/** @throws InputFileError */
export function readIdentity(path: string): ReturnType<typeof identityOf> {
  try {
    const certificate = new X509Certificate(readPem(path));
    if (certificate.ca) {
      throw new Error('it belongs to a CA');
    }
    return identityOf(certificate);
  } catch (cause) {
    throw new InputFileError(
      `the certificate ${withoutPemText(path)} cannot be used: ${messageOf(cause)}`,
      'name the PEM file of a client or server certificate',
      { cause },
    );
  }
}

/**
 * Issues a user's certificate without writing it, because running clients would use its files before the stores accept it.
 * @param trusted the file with the CAs of the cluster
 * @throws InputFileError
 */
export function prepareUserCertificate(
  directory: string,
  name: string,
  validMs: number,
  trusted: string,
): { readonly identity: ReturnType<typeof identityOf>; readonly save: () => void } {
  const hint = "use --dir with the directory of the cluster's CA, or --certificate with one that it has issued";
  const authority = readAuthority(directory, hint);
  const bare = (pem: string): string => pem.replaceAll(/\s/g, '');
  if (!bare(Buffer.from(readPem(trusted)).toString('latin1')).includes(bare(authority.certificate.toString()))) {
    throw new InputFileError(`the CA in ${directory} is not listed in ${withoutPemText(trusted)}`, hint);
  }
  const present = presentFile(directory, name);
  if (present !== undefined && readIdentity(present).role !== 'user') {
    throw new InputFileError(
      `${present} already exists, and is not the certificate of a user`,
      'move it and its key away, or choose another name',
    );
  }
  const issued = issue(
    authority,
    { name, role: 'user', hosts: [] },
    Math.min(Date.now() + validMs, Date.parse(authority.certificate.validTo)),
  );
  return { identity: identityOf(issued.certificate), save: () => save(directory, name, issued, true) };
}
