/**
 * Finds out why a connection that should speak TLS, or should not, was not made. gRPC only says that it failed, so the
 * same address is dialed once more, and what the other side answers is put into words. Changes nothing.
 */
import { isIP } from 'node:net';
import { type TLSSocket, checkServerIdentity, connect, createSecureContext } from 'node:tls';
import { TlsFailure } from '../tls-failure.ts';
import { REFUSAL_MARK, type RefusalWord } from './tls-refusal.ts';
import type { TlsCredentials } from './tls-credentials.ts';

/** Longest time for finding out; the failed call waits for it. */
const DIAGNOSIS_LIMIT_MS = 2_000;
/** Bytes of an answer that are looked at. */
const ANSWER_BYTES_MAX = 512;

/** Failures of the network itself: TLS was never reached, and nobody has to be asked again. */
const BELOW_TLS = /ECONNREFUSED|ETIMEDOUT|EHOSTUNREACH|ENETUNREACH|ENOTFOUND|EAI_AGAIN|resolution failed/i;

/**
 * Whether a call ended with INADEQUATE_SECURITY, which only our refusal uses. gRPC reports that in the second way if the
 * request was still being written.
 */
export const isTlsRefusal = (details: string): boolean =>
  details.startsWith('Protocol not secure enough') || details === 'Write error: Session closed with error code 12';

/** Whether the text of a failed call may hide a question of TLS. Such a call was certainly not carried out. */
export const mayBeTls = (details: string): boolean =>
  isTlsRefusal(details) ||
  (details.startsWith('No connection established') && !BELOW_TLS.test(details.replace(/Resolution note:.*$/s, '')));

const UNKNOWN_AUTHORITY: ReadonlySet<string> = new Set([
  'DEPTH_ZERO_SELF_SIGNED_CERT',
  'SELF_SIGNED_CERT_IN_CHAIN',
  'UNABLE_TO_VERIFY_LEAF_SIGNATURE',
  'UNABLE_TO_GET_ISSUER_CERT',
  'UNABLE_TO_GET_ISSUER_CERT_LOCALLY',
  'CERT_SIGNATURE_FAILURE',
  'CERT_UNTRUSTED',
]);

/** Host and port of `host:port`; brackets around an IPv6 address are taken off. */
export function splitAddress(address: string): { readonly host: string; readonly port: number } {
  const colon = address.lastIndexOf(':');
  return { host: address.substring(0, colon).replace(/^\[(.*)\]$/, '$1'), port: Number(address.substring(colon + 1)) };
}

/** What is wrong with the certificate of the server. `code` is OpenSSL's word. */
function aboutServer(address: string, code: string, socket: TLSSocket): TlsFailure {
  const certificate = socket.getPeerX509Certificate();
  if (code === 'CERT_HAS_EXPIRED') {
    return new TlsFailure(
      'expired',
      `the certificate of ${address} has expired${certificate === undefined ? '' : ` at ${new Date(certificate.validTo).toISOString()}`}`,
      'renew the certificate of the server, or check the clock of this machine',
    );
  }
  if (code === 'CERT_NOT_YET_VALID') {
    return new TlsFailure(
      'not-yet-valid',
      `the certificate of ${address} is not valid yet`,
      'check the clocks of both machines',
    );
  }
  if (code === 'ERR_TLS_CERT_ALTNAME_INVALID') {
    return new TlsFailure(
      'wrong-name',
      `the certificate of ${address} is issued for other names: ${certificate?.subjectAltName ?? 'none'}`,
      'connect with a name that the certificate lists, or issue a certificate for this name or address',
    );
  }
  if (code === 'INVALID_PURPOSE') {
    return new TlsFailure(
      'unknown-authority',
      `${address} has a client's certificate, which a server cannot use: ${(certificate?.subject ?? 'unknown').replaceAll('\n', ', ')}`,
      'give the server one from "braid cert create NAME --host HOST"; BRAID_TLS_CERT in its environment overrides its configuration file',
    );
  }
  if (UNKNOWN_AUTHORITY.has(code)) {
    return new TlsFailure(
      'unknown-authority',
      `the certificate of ${address} is signed by a different CA: ${(certificate?.issuer ?? 'unknown').replaceAll('\n', ', ')}`,
      'pass the CA certificate of this cluster to the option tls.ca',
    );
  }
  return new TlsFailure(
    'unknown-authority',
    `the certificate of ${address} cannot be trusted: ${code}`,
    'check the certificate of the server and the option tls.ca',
  );
}

const REFUSED_BECAUSE: Readonly<Record<Exclude<RefusalWord, 'certificate-required'>, string>> = {
  expired: 'it has expired',
  'not-yet-valid': "it is not valid yet according to the server's clock",
  'unknown-authority': 'it is signed by a CA that the server does not trust',
  untrusted: 'it cannot be verified',
  revoked: 'it was revoked',
  'unknown-user': 'no user of this cluster lists it',
  'role-required': 'it has no role, and no user has its name',
};

const NEW_CERTIFICATE = 'ask the administrator for a new certificate; "braid ctl user list" shows the users';
const REMEDIES: Readonly<Partial<Record<RefusalWord, string>>> = {
  revoked: NEW_CERTIFICATE,
  'unknown-user': `if the cluster is being restored, wait for that; otherwise ${NEW_CERTIFICATE}`,
  'role-required': 'issue a certificate with OU=braid-role:user, read, write or admin in its subject',
};

/** What the server says about the certificate of this side. */
function aboutOwn(address: string, word: RefusalWord): TlsFailure {
  return word === 'certificate-required'
    ? new TlsFailure(
        'certificate-required',
        `${address} requires a client certificate, and none was given`,
        'give a certificate and its key with the options tls.cert and tls.key',
      )
    : new TlsFailure(
        'certificate-refused',
        `${address} rejected the client certificate: ${REFUSED_BECAUSE[word]}`,
        REMEDIES[word] ?? 'pass a certificate signed by the CA of this cluster to the options tls.cert and tls.key',
      );
}

const plainServer = (address: string, cause: unknown): TlsFailure =>
  new TlsFailure(
    'server-is-plain',
    `${address} uses plain text, not TLS`,
    'omit the option tls, or start the server with TLS',
    cause,
  );

const tlsServer = (address: string): TlsFailure =>
  new TlsFailure('server-is-tls', `${address} uses TLS, but no TLS options were given`, 'give the option tls');

const refusalIn = (text: string): RefusalWord | undefined => {
  const at = text.indexOf(REFUSAL_MARK);
  return at < 0 ? undefined : (/^[a-z-]+/.exec(text.substring(at + REFUSAL_MARK.length))?.[0] as RefusalWord);
};

const isAlert = (code: string): boolean => /^ERR_SSL_.*ALERT/.test(code);
/** OpenSSL read something that is no record of TLS. */
const isNoTls = (code: string): boolean => /WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG|HTTP_REQUEST/.test(code);

/**
 * Dials `address` as the failed connection did and says what stood in its way; undefined if that is not TLS.
 * @param tls certificates of this side; undefined if it speaks plain text
 */
export function diagnose(address: string, tls: TlsCredentials | undefined): Promise<TlsFailure | undefined> {
  const { host, port } = splitAddress(address);
  return new Promise((resolve) => {
    let answer = '';
    let socket: TLSSocket | undefined;
    const timer = setTimeout(() => done(undefined), DIAGNOSIS_LIMIT_MS);
    const done = (found: TlsFailure | undefined): void => {
      clearTimeout(timer);
      socket?.destroy();
      resolve(found);
    };
    try {
      socket = connect({
        host,
        port,
        // Only names may be announced.
        ...(isIP(host) === 0 ? { servername: host } : {}),
        checkServerIdentity: (_name, certificate) => checkServerIdentity(host, certificate),
        secureContext: tls?.context ?? createSecureContext(),
        ALPNProtocols: ['h2'],
        // The reason is wanted, not the connection; nothing is sent on it.
        rejectUnauthorized: false,
      });
    } catch {
      done(undefined);
      return;
    }
    const dialed = socket;
    dialed.once('secureConnect', () => {
      if (tls === undefined) {
        done(tlsServer(address));
      } else if (!dialed.authorized) {
        done(aboutServer(address, codeOf(dialed.authorizationError), dialed));
      }
      // Otherwise the server has the next word: its first frames, or a refusal.
    });
    dialed.on('data', (bytes: Buffer) => {
      answer += bytes.toString('latin1', 0, ANSWER_BYTES_MAX);
      const word = refusalIn(answer);
      if (word !== undefined) {
        done(aboutOwn(address, word));
      } else if (answer.length >= ANSWER_BYTES_MAX) {
        done(undefined);
      }
    });
    dialed.on('error', (error: Error) => {
      const code = codeOf(error);
      if (isNoTls(code) || isNoTls(error.message)) {
        done(tls === undefined ? undefined : plainServer(address, error));
      } else if (isAlert(code)) {
        const word = ALERTS.find(([pattern]) => pattern.test(code))?.[1];
        done(tls === undefined ? tlsServer(address) : word && aboutOwn(address, word));
      } else {
        done(undefined);
      }
    });
    dialed.once('close', () => done(undefined));
  });
}

/** Servers other than ours refuse within the handshake. The first pattern that matches the alert applies. */
const ALERTS: readonly (readonly [RegExp, RefusalWord])[] = [
  [/CERTIFICATE_REQUIRED|HANDSHAKE_FAILURE/, 'certificate-required'],
  [/UNKNOWN_CA/, 'unknown-authority'],
  [/EXPIRED/, 'expired'],
  [/CERTIFICATE/, 'untrusted'],
];

/** Declared as an error, `authorizationError` is a word in truth. */
function codeOf(error: unknown): string {
  if (typeof error === 'string') {
    return error;
  }
  const { code } = (error ?? {}) as { readonly code?: unknown };
  return typeof code === 'string' ? code : '';
}
