/** Plans changes of users and revocations. The functions are pure. */
import { MIB } from '../../base/units.ts';
import { type AccessEntry, type AccessKind, type AccessTable, certificateOf, contentOf } from '../../meta/access.ts';
import { type Refusal, refuse } from '../schedule/verdict.ts';
import type { GrantView } from '../taskgroup/grants.ts';
import { type AccessDocument, accessDocument, emptyEntry, parseAccess } from './access-document.ts';
import { conflict, unreadable } from './document-refusals.ts';
import { fail, reading } from './fields.ts';
import { type DocumentResult, resourceNotFound } from './resources.ts';
import {
  cutOffRefusal,
  describe,
  describedOf,
  isRevoked,
  keyToRevoke,
  type KnownCertificates,
  NO_CERTIFICATES,
} from './user-certificates.ts';
import { checkGrants } from './user-groups.ts';
import { cutoffName } from '../../meta/revocation-cutoff.ts';

/** Every store gets the whole table after a change. Revocations have no limit, because they must never be refused. */
const USERS_MAX = 4_096;
const PREFIX_BYTES_MAX: number = MIB;

export interface AccessView extends GrantView {
  readonly access: AccessTable;
  readonly certificates?: KnownCertificates | undefined;
  readonly wallMs: number;
}

interface AccessPlan {
  readonly results: readonly DocumentResult<AccessDocument>[];
  readonly changes: { readonly access?: readonly AccessEntry[] };
}

const nextVersion = ({ access, wallMs }: AccessView): number => Math.max(access.version + 1, wallMs);

const prefixBytes = (entry: AccessEntry | undefined): number =>
  entry === undefined ? 0 : entry.read.concat(entry.write).join('').length / 2 + entry.groups.join('').length;

export const listAccess = ({ access }: AccessView, kind: AccessKind | undefined, name: string): AccessDocument[] =>
  access.entries
    .filter((entry) => !entry.isDeleted && entry.kind === (kind ?? entry.kind) && (name === '' || entry.name === name))
    .sort((a, b) => (a.kind + a.name < b.kind + b.name ? -1 : 1))
    .map(accessDocument);

const hasAccess = (user: AccessEntry): boolean => user.fingerprints.length > 0 || user.isAcceptedByName === true;

/**
 * Completes a user with the certificates that its document does not mention. A document that lists fingerprints states all of them,
 * because that is how older command lines revoke a user.
 */
function completeUser(
  view: AccessView,
  { entry, omitted }: ReturnType<typeof parseAccess>,
  before: AccessEntry | undefined,
  warnings: string[],
): AccessEntry {
  const kept = omitted?.fingerprints === true ? before : undefined;
  const fingerprints = kept?.fingerprints ?? entry.fingerprints;
  const isAcceptedByName = (omitted?.acceptByName === true ? kept : entry)?.isAcceptedByName === true;
  const described = describedOf(entry.name, before, view.certificates ?? NO_CERTIFICATES);
  for (const fingerprint of fingerprints.filter((one) => isRevoked(view.access, described, one))) {
    if (describe(view.certificates?.shown ?? [], fingerprint) !== undefined) {
      fail(
        'spec.fingerprints',
        `has the certificate ${fingerprint}, whose key was revoked`,
        'issue a certificate with a new key',
        'CertificateRevoked',
      );
    }
    warnings.push(`the certificate ${fingerprint} stays revoked`);
  }
  const user = { ...entry, fingerprints, ...(isAcceptedByName && { isAcceptedByName }) };
  if (before !== undefined && hasAccess(before) && !hasAccess(user)) {
    warnings.push('its last certificate is removed, so the user can no longer connect');
  }
  // What PD has only seen in a connection does not make a user's document differ from the stored one.
  const registered = describedOf(entry.name, before, { ...NO_CERTIFICATES, shown: view.certificates?.shown ?? [] });
  // Issuers backdate by different amounts, so only the time of a rotation tells which certificates it replaces.
  const time = isAcceptedByName && { issuedMs: Math.floor(view.wallMs) };
  const certificates = fingerprints
    .flatMap((one) => describe(registered, one) ?? [])
    .map((one) => describe(before?.certificates ?? [], one.fingerprint) ?? { ...certificateOf(one), ...time });
  return { ...user, certificates };
}

/** A document without `groups` keeps them, because older command lines write the whole document without that field. */
function grantedGroups(
  view: AccessView,
  { entry, omitted }: ReturnType<typeof parseAccess>,
  before: AccessEntry | undefined,
  warnings: string[],
): string[] {
  const groups = (omitted?.groups === true ? before : entry)?.groups ?? [];
  if (groups.length > 0 && omitted?.groups === true) {
    warnings.push(`the user keeps its task groups ${groups.join(', ')}; write "groups: []" to withdraw them`);
  }
  checkGrants(view, { ...entry, groups }, before, warnings);
  return groups;
}

/** Adds the key to the revocation of a certificate, if the same request takes that certificate from its user. */
function withKey(view: AccessView, revocation: AccessEntry, users: readonly AccessEntry[]): AccessEntry {
  const keys = users.flatMap((after) => {
    const described = describedOf(
      after.name,
      view.access.get('User', after.name),
      view.certificates ?? NO_CERTIFICATES,
    );
    return keyToRevoke(after, described, revocation.name) ?? [];
  });
  return revocation.fingerprints.length > 0 ? revocation : { ...revocation, fingerprints: keys.slice(0, 1) };
}

/** The users must come before the revocations. */
export function planAccess(view: AccessView, documents: readonly unknown[]): AccessPlan {
  const puts = new Map<string, AccessEntry>();
  const changedUsers: AccessEntry[] = [];
  const users = listAccess(view, 'User', '');
  let count = users.length;
  let bytes = users.reduce((sum, { entry }) => sum + prefixBytes(entry), 0);
  const plan = (document: unknown): DocumentResult<AccessDocument> => {
    const warnings: string[] = [];
    const parsed = parseAccess(document, nextVersion(view), view.wallMs, warnings);
    const { kind } = parsed;
    const { name } = parsed.entry;
    const stored = view.access.get(kind, name);
    const outdated = conflict(kind, name, stored?.version ?? 0, parsed.resourceVersion);
    if (outdated !== undefined) {
      return unreadable(document, outdated);
    }
    const before = puts.get(kind + name) ?? stored;
    let { entry } = parsed;
    if (kind === 'User') {
      entry = {
        ...completeUser(view, parsed, before, warnings),
        groups: grantedGroups(view, parsed, before, warnings),
      };
      const addedBytes = prefixBytes(entry) - prefixBytes(before);
      bytes += addedBytes;
      if ((before === undefined && ++count > USERS_MAX) || (addedBytes > 0 && bytes > PREFIX_BYTES_MAX)) {
        fail(
          'spec',
          `exceeds the limit of ${USERS_MAX} users with ${PREFIX_BYTES_MAX} bytes of prefixes and group names`,
          'delete users, or use fewer prefixes',
          'OutOfRange',
        );
      }
    } else if (before === undefined) {
      entry = withKey(view, entry, changedUsers);
    }
    // A revocation keeps the public key that it has.
    const isSame =
      before !== undefined &&
      (contentOf(before) === contentOf(entry) || (kind === 'Revocation' && before.fingerprints.length > 0));
    const isNew = kind === 'User' ? before === undefined : !isSame;
    const cutOff = isNew ? cutOffRefusal(entry, view.certificates ?? NO_CERTIFICATES) : undefined;
    if (cutOff !== undefined) {
      return unreadable(document, cutOff);
    }
    if (!isSame) {
      puts.set(kind + name, entry);
    }
    if (!isSame && kind === 'User' && stored !== undefined) {
      changedUsers.push(entry);
    }
    return {
      kind,
      name,
      outcome: isSame ? 'unchanged' : before === undefined ? 'created' : 'changed',
      refusal: undefined,
      warnings,
      before: before && accessDocument(before),
      after: accessDocument(isSame ? before : entry),
    };
  };
  const results = documents.map((document) => {
    const planned = reading(() => plan(document));
    return planned.type === 'refused' ? unreadable(document, planned.refusal) : planned.value;
  });
  return { results, changes: puts.size === 0 ? {} : { access: [...puts.values()] } };
}

/** Deletes a user and revokes its certificates. An `expectVersion` of 0 is not checked. */
export function planAccessDelete(
  view: AccessView,
  kind: AccessKind,
  name: string,
  expectVersion: number,
): AccessPlan | Refusal {
  const entry = view.access.get(kind, name);
  if (entry === undefined) {
    return resourceNotFound(kind, name);
  }
  if (kind === 'Revocation') {
    return refuse('InvalidArgument', 'a revocation is permanent', 'issue a new certificate');
  }
  const version = nextVersion(view);
  const known = view.certificates ?? NO_CERTIFICATES;
  const deleted = { ...emptyEntry(kind, name, version), isDeleted: true };
  const unlisted =
    entry.isAcceptedByName === true
      ? [...known.seenOf(name).map(({ fingerprint }) => fingerprint), cutoffName({ user: name, untilMs: view.wallMs })]
      : [];
  const revocations = [...new Set([...entry.fingerprints, ...unlisted])]
    .filter((one) => !view.access.isRevoked(one))
    .map((one) => withKey(view, emptyEntry('Revocation', one, version), [deleted]));
  return (
    conflict(kind, name, entry.version, expectVersion || undefined) ??
    revocations.flatMap((one) => cutOffRefusal(one, known) ?? [])[0] ?? {
      results: [
        {
          kind,
          name,
          outcome: 'deleted',
          refusal: undefined,
          warnings: [],
          before: accessDocument(entry),
          after: undefined,
        },
      ],
      changes: { access: [deleted, ...revocations] },
    }
  );
}
