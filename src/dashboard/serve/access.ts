/**
 * Who may look and who may act. The token lets act. With TLS a certificate gives the rights that it has in the cluster, and
 * without either nothing is shown; a cluster without TLS is shown to everybody, as its own ports are.
 */
import { createHash, timingSafeEqual } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import { TLSSocket } from 'node:tls';
import { isTrustedHost } from '../../base/host-header.ts';
import { Refusal } from './refusal.ts';

export interface AccessRules {
  readonly token: string | undefined;
  /** See `isTrustedHost`. */
  readonly allowedHosts?: readonly string[];
  /** Of a certificate that the cluster's authority has signed. */
  readonly rightsOf: (socket: TLSSocket) => 'none' | 'look' | 'act';
}

const digest = (text: string): Uint8Array => createHash('sha256').update(text).digest();

/**
 * @returns who acts, for the audit log; undefined for somebody who may only look
 * @throws Refusal
 */
export function admit(request: IncomingMessage, rules: AccessRules): string | undefined {
  const { socket, headers } = request;
  // Other schemes are those of a proxy in front.
  const given = /^Bearer (.*)$/i.exec(headers.authorization ?? '')?.[1];
  if (given !== undefined) {
    if (rules.token === undefined || !timingSafeEqual(digest(given), digest(rules.token))) {
      throw new Refusal(401, 'The token is not valid for this dashboard.');
    }
    return 'dashboard';
  }
  if (socket instanceof TLSSocket) {
    const rights = socket.authorized ? rules.rightsOf(socket) : 'none';
    if (rights === 'none') {
      throw new Refusal(
        401,
        'Viewing this cluster requires the token or a client certificate signed by its CA, with the role read, write or admin.',
      );
    }
    return rights === 'act' ? `dashboard:${String(socket.getPeerCertificate().subject?.CN ?? '')}` : undefined;
  }
  // A foreign site can let its own name resolve to this machine, and would then read the answers.
  if (!isTrustedHost(headers.host, rules.allowedHosts ?? [])) {
    throw new Refusal(
      401,
      'Under this host name the dashboard needs its token, unless pd.allowed-hosts lists the name.',
    );
  }
  return undefined;
}

/**
 * Returns why an admitted visitor may not read keys and values, or undefined if that is allowed. With TLS only a certificate grants it,
 * as it does at the stores. Without TLS it takes the token, because a dashboard is often reachable from more places than the stores are.
 * @param actor the result of {@link admit}
 */
export function dataRefusalOf(
  { socket }: IncomingMessage,
  rules: AccessRules,
  actor: string | undefined,
): string | undefined {
  if (socket instanceof TLSSocket) {
    return socket.authorized && rules.rightsOf(socket) !== 'none'
      ? undefined
      : 'Reading keys and values requires a client certificate with the role read, write or admin.';
  }
  if (rules.token === undefined) {
    return 'Reading keys and values requires a token. Set dashboard.token-file on this PD member, and then sign in.';
  }
  return actor === undefined ? 'Sign in with the token to read keys and values.' : undefined;
}
