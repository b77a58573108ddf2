/**
 * The certificates of one process: read from files, checked against each other before anything is dialed or served, and
 * then owned by its network. Nobody else in the process looks at them.
 */
import { type KeyObject, X509Certificate, createPrivateKey } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { type SecureContext, createSecureContext } from 'node:tls';
import type { CertificateExpiry, Identity } from '../../env/net.ts';
import { TlsFailure } from '../tls-failure.ts';
import { identityOf, ROLE_MARK } from './certificate-role.ts';
import { isPemText, secretPathText } from '../../base/credentials.ts';

/** Where certificates come from: each a path of a PEM file, or its content. */
export interface TlsSources {
  /** Certificates of the authorities that may have signed those of the others. */
  readonly ca: string | Uint8Array;
  /** Certificate of this process, with those between it and the authority, if there are any. */
  readonly cert?: string | Uint8Array | undefined;
  /** Private key of `cert`. */
  readonly key?: string | Uint8Array | undefined;
}

/** Checked and ready to use. */
export interface TlsCredentials {
  readonly ca: Buffer;
  /** Undefined for a client that has no certificate. */
  readonly own: { readonly cert: Buffer; readonly key: Buffer } | undefined;
  readonly context: SecureContext;
}

type Part = 'ca' | 'cert' | 'key';

const WORDS: Readonly<Record<Part, string>> = {
  ca: 'CA certificate',
  cert: 'certificate',
  key: 'private key',
};
const optionOf = (part: Part): string => `the option tls.${part}`;

interface Loaded {
  readonly bytes: Buffer;
  /** For messages. */
  readonly where: string;
}

function load(part: Part, source: string | Uint8Array): Loaded {
  if (typeof source !== 'string' || isPemText(source)) {
    return { bytes: Buffer.from(source), where: `the given ${WORDS[part]}` };
  }
  try {
    return { bytes: readFileSync(source), where: source };
  } catch (cause) {
    const { code } = cause as { readonly code?: unknown };
    const why = code === 'ENOENT' ? 'does not exist' : `cannot be read (${String(code)})`;
    // The cause is left out, because it quotes the path.
    throw new TlsFailure(
      'file-missing',
      `the file of the ${WORDS[part]}, ${secretPathText(source)}, ${why}`,
      `pass a readable file or PEM text to ${optionOf(part)}`,
    );
  }
}

function readCertificates(part: 'ca' | 'cert', { bytes, where }: Loaded): readonly X509Certificate[] {
  const blocks = bytes.toString('latin1').match(/-----BEGIN CERTIFICATE-----[\s\S]*?-----END CERTIFICATE-----/g) ?? [];
  try {
    if (blocks.length === 0) {
      throw new Error('it has no "BEGIN CERTIFICATE" block');
    }
    return blocks.map((block) => new X509Certificate(block));
  } catch (cause) {
    throw new TlsFailure(
      'not-a-certificate',
      `${where} holds no certificate: ${cause instanceof Error ? cause.message : String(cause)}`,
      `pass a certificate in PEM format to ${optionOf(part)}`,
      cause,
    );
  }
}

function readKey({ bytes, where }: Loaded): KeyObject {
  try {
    return createPrivateKey(bytes);
  } catch (cause) {
    throw new TlsFailure(
      'not-a-key',
      `${where} holds no private key that can be read without a password`,
      `pass the key of the certificate in PEM format to ${optionOf('key')}`,
      cause,
    );
  }
}

function requireInTime(certificate: X509Certificate, where: string, nowMs: number): void {
  const fromMs = Date.parse(certificate.validFrom);
  const toMs = Date.parse(certificate.validTo);
  if (nowMs > toMs) {
    throw new TlsFailure(
      'own-expired',
      `the certificate in ${where} expired at ${new Date(toMs).toISOString()}`,
      'renew the certificate',
    );
  }
  if (nowMs < fromMs) {
    throw new TlsFailure(
      'own-not-yet-valid',
      `the certificate in ${where} is not valid until ${new Date(fromMs).toISOString()}`,
      'check the clock of this machine, or wait',
    );
  }
}

/**
 * Reads the certificates and checks that they belong together.
 * @throws TlsFailure that names the file and the flag
 */
export function loadTls(sources: TlsSources, nowMs: number = Date.now()): TlsCredentials {
  const ca = load('ca', sources.ca);
  readCertificates('ca', ca);
  if (sources.cert === undefined && sources.key === undefined) {
    return {
      ca: ca.bytes,
      own: undefined,
      context: createSecureContext({ ca: ca.bytes, allowPartialTrustChain: true }),
    };
  }
  if (sources.cert === undefined || sources.key === undefined) {
    const [given, missing]: [Part, Part] = sources.key === undefined ? ['cert', 'key'] : ['key', 'cert'];
    throw new TlsFailure(
      'incomplete',
      `there is a ${WORDS[given]}, but no ${WORDS[missing]}`,
      `also pass ${optionOf(missing)}: a certificate and its key must be given together`,
    );
  }
  const cert = load('cert', sources.cert);
  const key = load('key', sources.key);
  const [own] = readCertificates('cert', cert) as readonly [X509Certificate, ...X509Certificate[]];
  if (!own.checkPrivateKey(readKey(key))) {
    throw new TlsFailure(
      'key-mismatch',
      `the private key in ${key.where} does not belong to the certificate in ${cert.where}`,
      `pass the matching key to ${optionOf('key')}`,
    );
  }
  requireInTime(own, cert.where, nowMs);
  return {
    ca: ca.bytes,
    own: { cert: cert.bytes, key: key.bytes },
    context: createSecureContext({ ca: ca.bytes, cert: cert.bytes, key: key.bytes, allowPartialTrustChain: true }),
  };
}

export const ownIdentity = (tls: TlsCredentials | undefined): Identity | undefined =>
  tls?.own && identityOf(new X509Certificate(tls.own.cert));

/** As {@link loadTls}, for a store or placement member. @throws TlsFailure */
export function loadServerTls(sources: TlsSources): TlsCredentials {
  const credentials = loadTls(sources);
  const { role = 'admin', isRoleMissing = false } = ownIdentity(credentials) ?? {};
  if (isRoleMissing) {
    throw new TlsFailure(
      'client-role',
      'the certificate of --tls-cert (tls.cert) has no role; stores and PD members need admin',
      `reissue it with OU=${ROLE_MARK}admin in its subject, or with "braid cert create NAME --host HOST --replace"`,
    );
  }
  if (role !== 'admin') {
    throw new TlsFailure(
      'client-role',
      `the certificate of --tls-cert (tls.cert) has the role ${role}; stores and PD members need admin`,
      'create one with "braid cert create NAME --host HOST"',
    );
  }
  return credentials;
}

/** When the own certificate and the authority behind it expire, in Unix seconds. */
export function expiryOf(tls: TlsCredentials | undefined): CertificateExpiry {
  if (tls?.own === undefined) {
    return {};
  }
  const end = ({ validTo }: X509Certificate): number => Date.parse(validTo) / 1000;
  const chain = readCertificates('cert', { bytes: tls.own.cert, where: WORDS.cert });
  const issuers = readCertificates('ca', { bytes: tls.ca, where: WORDS.ca }).filter((ca) =>
    chain.some((one) => one.checkIssued(ca)),
  );
  return {
    own: Math.min(...chain.map(end)),
    ...(issuers.length === 0 ? {} : { authority: Math.max(...issuers.map(end)) }),
  };
}
