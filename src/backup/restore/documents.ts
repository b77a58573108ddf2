/**
 * Restores the documents of a backup in three parts, each of which succeeds or fails alone. Revocations are always merged, and first.
 * Users that the cluster lacks are created. The other documents are restored only if the cluster has none of its own.
 */
import { isDeepStrictEqual } from 'node:util';
import { portionsOf } from '../../base/portions.ts';
import type { AdminClient } from '../../client/admin/admin.ts';
import type { DocumentResult } from '../../client/admin/documents.ts';
import { type BraidError, PermissionDeniedError, RefusedError } from '../../client/core/errors.ts';
import type { CallOptions } from '../../client/core/options.ts';
import { exportText, inApplyOrder, isWorthKeeping } from '../../documents/export.ts';
import { parseYaml } from '../../documents/yaml-reader.ts';
import { withLiteralKeys } from './literal-keys.ts';

/** A cluster can have any number of revocations, and a request has a limited size. */
const REVOCATIONS_PER_REQUEST = 5_000;

/** `missing` restores what does not replace a document of the cluster. */
export type DocumentScope = 'revocations' | 'missing' | 'all';

export interface DocumentPlan {
  readonly revocations: readonly unknown[];
  readonly users: readonly unknown[];
  readonly others: readonly unknown[];
  /** What was skipped, in sentences for the administrator. */
  readonly notes: readonly string[];
}

export interface DocumentProblem {
  /** `revocations`, `documents` or `users`. */
  readonly part: string;
  readonly error: BraidError;
}

export interface RestoredDocuments {
  readonly count: number;
  /** Whether the documents other than users and revocations were applied. */
  readonly hasOthers: boolean;
  readonly problems: readonly DocumentProblem[];
}

interface Head {
  readonly kind?: unknown;
  readonly metadata?: { readonly name?: unknown } | null;
}

const kindOf = (document: unknown): unknown => (document as Head | null)?.kind;
const nameOf = (document: unknown): unknown => (document as Head | null)?.metadata?.name;
const isAccess = (document: unknown): boolean => kindOf(document) === 'User' || kindOf(document) === 'Revocation';

/** @param text the documents of the backup in YAML */
export async function planDocuments(
  admin: AdminClient,
  text: string,
  scope: DocumentScope,
  limits: CallOptions,
): Promise<DocumentPlan> {
  const saved = parseYaml(text).map(withLiteralKeys);
  const revocations = saved.filter((one) => kindOf(one) === 'Revocation');
  const users = saved.filter((one) => kindOf(one) === 'User');
  const others = saved.filter((one) => !isAccess(one));
  if (scope === 'all' || saved.length === 0) {
    return { revocations, users, others, notes: [] };
  }
  if (scope === 'revocations') {
    return { revocations, users: [], others: [], notes: [] };
  }
  const own = (await admin.documents.list(limits)).documents.filter(isWorthKeeping);
  const asSaved = (selected: typeof own): readonly unknown[] =>
    parseYaml(exportText(inApplyOrder(selected))).map(withLiteralKeys);
  const ownUsers = new Map(asSaved(own.filter(({ kind }) => kind === 'User')).map((one) => [nameOf(one), one]));
  const differing = users.filter((one) => !isDeepStrictEqual(ownUsers.get(nameOf(one)) ?? one, one));
  const ownOthers = asSaved(own.filter((one) => !isAccess(one)));
  // After an earlier run, the cluster has those of the backup.
  const skipsOthers = others.length > 0 && ownOthers.length > 0 && !isDeepStrictEqual(ownOthers, others);
  return {
    revocations,
    users: users.filter((one) => !ownUsers.has(nameOf(one))),
    others: ownOthers.length === 0 ? others : [],
    notes: [
      ...(skipsOthers ? ['the cluster has its own documents, so those of the backup were skipped'] : []),
      ...(differing.length > 0
        ? [`the cluster has its own version of these users, and keeps it: ${differing.map(nameOf).join(', ')}`]
        : []),
    ],
  };
}

/** Refusals and denials are returned as problems. */
export async function restoreDocuments(
  admin: AdminClient,
  { revocations, users, others }: DocumentPlan,
  options: CallOptions & { readonly dryRun: boolean },
): Promise<RestoredDocuments> {
  const problems: DocumentProblem[] = [];
  let count = 0;
  const apply = async (part: string, documents: readonly unknown[]): Promise<BraidError | undefined> => {
    try {
      const results = documents.length === 0 ? [] : await admin.documents.apply(documents, options);
      count +=
        documents.length -
        results.filter(({ kind, outcome }) => kind === 'Revocation' && outcome === 'unchanged').length;
      return undefined;
    } catch (error) {
      if (!(error instanceof RefusedError || error instanceof PermissionDeniedError)) {
        throw error;
      }
      problems.push({ part, error });
      return error;
    }
  };
  for (const some of portionsOf(revocations, () => 1, REVOCATIONS_PER_REQUEST)) {
    // One revocation that is refused must not leave the other certificates valid.
    const { results = [] } = ((await apply('revocations', some)) ?? {}) as { results?: readonly DocumentResult[] };
    await apply(
      'revocations',
      some.filter((_, i) => results[i]?.outcome === 'skipped'),
    );
  }
  const hasOthers = (await apply('documents', others)) === undefined && others.length > 0;
  await apply('users', users);
  return { count, hasOthers, problems };
}
