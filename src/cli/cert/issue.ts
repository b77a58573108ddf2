/** Makes keys (P-256) and certificates (RFC 5280) of a private authority. Knows no files. */
import { createHash, generateKeyPairSync, type KeyObject, randomBytes, sign, X509Certificate } from 'node:crypto';
import { isIP } from 'node:net';
import { AsnConvert, OctetString } from '@peculiar/asn1-schema';
import * as x509 from '@peculiar/asn1-x509';
import { ROLE_MARK } from '../../rpc/grpc/certificate-role.ts';
import type { Role } from '../../rpc/roles.ts';

const COMMON_NAME = '2.5.4.3';
const ORGANIZATIONAL_UNIT = '2.5.4.11';
const ECDSA_WITH_SHA256 = '1.2.840.10045.4.3.2';
const RSA_WITH_SHA256 = '1.2.840.113549.1.1.11';
/** A new certificate works at once, also on a machine whose clock is behind. */
const BACKDATED_MS = 3_600_000;

export interface KeyedCertificate {
  readonly certificate: X509Certificate;
  readonly key: KeyObject;
}

export interface Holder {
  readonly name: string;
  readonly role: Role | 'user';
  /** Names and addresses under which a server is dialed. None for a client, whose certificate cannot serve. */
  readonly hosts: readonly string[];
}

const bufferOf = (bytes: Uint8Array): ArrayBuffer => Uint8Array.from(bytes).buffer;

const attribute = (type: string, utf8String: string): x509.RelativeDistinguishedName =>
  new x509.RelativeDistinguishedName([
    new x509.AttributeTypeAndValue({ type, value: new x509.AttributeValue({ utf8String }) }),
  ]);

const extension = (extnID: string, value: object, critical = false): x509.Extension =>
  new x509.Extension({ extnID, critical, extnValue: new OctetString(AsnConvert.serialize(value)) });

const keyIdOf = ({ subjectPublicKey }: x509.SubjectPublicKeyInfo): ArrayBuffer =>
  bufferOf(createHash('sha1').update(new Uint8Array(subjectPublicKey)).digest());

/** Verifiers compare this id with the one in the CA's certificate, which may have been derived in any way (RFC 5280, 4.2.1.2). */
function issuerKeyId(issuer: Pick<x509.TBSCertificate, 'subjectPublicKeyInfo' | 'extensions'>): ArrayBuffer {
  const stated = issuer.extensions?.find(({ extnID }) => extnID === x509.id_ce_subjectKeyIdentifier);
  return stated === undefined
    ? keyIdOf(issuer.subjectPublicKeyInfo)
    : AsnConvert.parse(stated.extnValue, x509.SubjectKeyIdentifier).buffer;
}

/** @param authority undefined: it signs itself */
function certify(
  subject: x509.Name,
  extensions: readonly x509.Extension[],
  untilMs: number,
  authority?: KeyedCertificate,
): KeyedCertificate {
  const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const own = {
    subject,
    subjectPublicKeyInfo: AsnConvert.parse(
      bufferOf(publicKey.export({ type: 'spki', format: 'der' })),
      x509.SubjectPublicKeyInfo,
    ),
  };
  const issuer =
    authority === undefined
      ? own
      : AsnConvert.parse(bufferOf(authority.certificate.raw), x509.Certificate).tbsCertificate;
  const keyIdentifier = new x509.KeyIdentifier(issuerKeyId(issuer));
  const signatureAlgorithm = new x509.AlgorithmIdentifier(
    authority?.key.asymmetricKeyType === 'rsa'
      ? { algorithm: RSA_WITH_SHA256, parameters: null }
      : { algorithm: ECDSA_WITH_SHA256 },
  );
  const wholeSecond = (ms: number): Date => new Date(ms - (ms % 1000));
  const tbsCertificate = new x509.TBSCertificate({
    ...own,
    version: x509.Version.v3,
    // The first byte keeps the number positive and its encoding minimal.
    serialNumber: bufferOf(Uint8Array.of(1, ...randomBytes(16))),
    signature: signatureAlgorithm,
    issuer: issuer.subject,
    validity: new x509.Validity({ notBefore: wholeSecond(Date.now() - BACKDATED_MS), notAfter: wholeSecond(untilMs) }),
    extensions: new x509.Extensions([
      ...extensions,
      extension(x509.id_ce_subjectKeyIdentifier, new x509.SubjectKeyIdentifier(keyIdOf(own.subjectPublicKeyInfo))),
      extension(x509.id_ce_authorityKeyIdentifier, new x509.AuthorityKeyIdentifier({ keyIdentifier })),
    ]),
  });
  const signature = sign('sha256', new Uint8Array(AsnConvert.serialize(tbsCertificate)), authority?.key ?? privateKey);
  const signed = new x509.Certificate({ tbsCertificate, signatureAlgorithm, signatureValue: bufferOf(signature) });
  return { certificate: new X509Certificate(new Uint8Array(AsnConvert.serialize(signed))), key: privateKey };
}

/** Its name is one of a kind, so that an old and a new authority can be trusted side by side. */
export const newAuthority = (untilMs: number): KeyedCertificate =>
  certify(
    new x509.Name([attribute(COMMON_NAME, `braid CA ${randomBytes(4).toString('hex')}`)]),
    [
      extension(x509.id_ce_basicConstraints, new x509.BasicConstraints({ cA: true, pathLenConstraint: 0 }), true),
      extension(x509.id_ce_keyUsage, new x509.KeyUsage(x509.KeyUsageFlags.keyCertSign), true),
    ],
    untilMs,
  );

export function issue(authority: KeyedCertificate, { name, role, hosts }: Holder, untilMs: number): KeyedCertificate {
  const isServer = hosts.length > 0;
  const names = hosts.map((host) => new x509.GeneralName(isIP(host) === 0 ? { dNSName: host } : { iPAddress: host }));
  const uses = [x509.id_kp_clientAuth, ...(isServer ? [x509.id_kp_serverAuth] : [])];
  return certify(
    new x509.Name([attribute(ORGANIZATIONAL_UNIT, ROLE_MARK + role), attribute(COMMON_NAME, name)]),
    [
      extension(x509.id_ce_basicConstraints, new x509.BasicConstraints({ cA: false }), true),
      extension(x509.id_ce_keyUsage, new x509.KeyUsage(x509.KeyUsageFlags.digitalSignature), true),
      extension(x509.id_ce_extKeyUsage, new x509.ExtendedKeyUsage(uses)),
      ...(isServer ? [extension(x509.id_ce_subjectAltName, new x509.SubjectAlternativeName(names))] : []),
    ],
    untilMs,
    authority,
  );
}
