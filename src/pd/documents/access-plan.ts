/** Plans changes of users and revocations. The functions are pure. */
import { MIB } from '../../base/units.ts';
import { type AccessEntry, type AccessKind, type AccessTable, contentOf } from '../../meta/access.ts';
import { USER_LEVEL, versionOfLevel } from '../../meta/feature-level.ts';
import { type Refusal, refuse } from '../schedule/verdict.ts';
import { type AccessDocument, accessDocument, emptyEntry, parseAccess } from './access-document.ts';
import { conflict, unreadable } from './document-refusals.ts';
import { fail, reading } from './fields.ts';
import { type DocumentResult, resourceNotFound } from './resources.ts';

/** Every store gets the whole table after a change. Revocations have no limit, because they must never be refused. */
const USERS_MAX = 4_096;
const PREFIX_BYTES_MAX: number = MIB;

export interface AccessView {
  readonly access: AccessTable;
  readonly featureLevel: number;
  readonly wallMs: number;
}

interface AccessPlan {
  readonly results: readonly DocumentResult<AccessDocument>[];
  readonly changes: { readonly access?: readonly AccessEntry[] };
}

const nextVersion = ({ access, wallMs }: AccessView): number => Math.max(access.version + 1, wallMs);

const prefixBytes = (entry: AccessEntry | undefined): number =>
  (entry?.read.concat(entry.write).join('').length ?? 0) / 2;

export const listAccess = ({ access }: AccessView, kind: AccessKind | undefined, name: string): AccessDocument[] =>
  access.entries
    .filter((entry) => !entry.isDeleted && entry.kind === (kind ?? entry.kind) && (name === '' || entry.name === name))
    .sort((a, b) => (a.kind + a.name < b.kind + b.name ? -1 : 1))
    .map(accessDocument);

export function planAccess(view: AccessView, documents: readonly unknown[]): AccessPlan {
  const puts = new Map<string, AccessEntry>();
  const users = listAccess(view, 'User', '');
  let count = users.length;
  let bytes = users.reduce((sum, { entry }) => sum + prefixBytes(entry), 0);
  const plan = (document: unknown): DocumentResult<AccessDocument> => {
    const warnings: string[] = [];
    const { kind, entry, resourceVersion } = parseAccess(document, nextVersion(view), warnings);
    const { name, fingerprints } = entry;
    if (view.featureLevel < USER_LEVEL) {
      fail(
        'kind',
        `${kind} needs braid ${versionOfLevel(USER_LEVEL)} or newer on every store and PD member`,
        'finish the upgrade; see braid ctl status',
        'MaintenanceNotReady',
      );
    }
    const stored = view.access.get(kind, name);
    const refusal = conflict(kind, name, stored?.version ?? 0, resourceVersion);
    if (refusal !== undefined) {
      return unreadable(document, refusal);
    }
    const before = puts.get(kind + name) ?? stored;
    if (kind === 'User') {
      const addedBytes = prefixBytes(entry) - prefixBytes(before);
      bytes += addedBytes;
      if ((before === undefined && ++count > USERS_MAX) || (addedBytes > 0 && bytes > PREFIX_BYTES_MAX)) {
        fail(
          'spec',
          `exceeds the limit of ${USERS_MAX} users with ${PREFIX_BYTES_MAX} bytes of prefixes`,
          'delete users, or use fewer prefixes',
          'OutOfRange',
        );
      }
      warnings.push(
        ...fingerprints
          .filter((one) => view.access.isRevoked(one))
          .map((one) => `the certificate ${one} stays revoked`),
      );
    }
    // A revocation keeps the public key that it has.
    const isSame =
      before !== undefined &&
      (contentOf(before) === contentOf(entry) || (kind === 'Revocation' && before.fingerprints.length > 0));
    if (!isSame) {
      puts.set(kind + name, entry);
    }
    const outcome = isSame ? 'unchanged' : before === undefined ? 'created' : 'changed';
    return {
      kind,
      name,
      outcome,
      refusal,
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
  const revocations = entry.fingerprints
    .filter((one) => !view.access.isRevoked(one))
    .map((one) => emptyEntry('Revocation', one, version));
  return (
    conflict(kind, name, entry.version, expectVersion || undefined) ?? {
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
      changes: { access: [{ ...emptyEntry(kind, name, version), isDeleted: true }, ...revocations] },
    }
  );
}
