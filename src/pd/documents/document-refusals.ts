/** Refusals that documents of all kinds share. */
import { type Refusal, refuse } from '../schedule/verdict.ts';
import { type Fields, isFields } from './fields.ts';
import type { DocumentKind } from './resource.ts';
import type { DocumentResult } from './resources.ts';

export function refusedResult(
  { kind, name, warnings = [] }: Pick<DocumentResult, 'kind' | 'name'> & { readonly warnings?: readonly string[] },
  refusal: Refusal,
): DocumentResult<never> {
  return { kind, name, outcome: 'refused', refusal, warnings, before: undefined, after: undefined };
}

export const unreadable = (document: unknown, refusal: Refusal): DocumentResult<never> =>
  refusedResult(nameLike(document), refusal);

/** Returns the result of a document in a request that is refused as a whole. */
export const skipped = <D>(result: DocumentResult<D>): DocumentResult<D> =>
  result.refusal === undefined ? { ...result, outcome: 'skipped', after: result.before } : result;

/** Extracts the kind and name, as far as possible, from a document that could not be parsed. */
function nameLike(document: unknown): { readonly kind: string; readonly name: string } {
  const text = (value: unknown): string => (typeof value === 'string' ? value.substring(0, 64) : '');
  const fields = (value: unknown): Fields => (isFields(value) ? value : {});
  return { kind: text(fields(document)['kind']), name: text(fields(fields(document)['metadata'])['name']) };
}

export function conflict(
  kind: DocumentKind,
  name: string,
  current: number,
  given: number | undefined,
): Refusal | undefined {
  const path = 'metadata.resourceVersion';
  return given === undefined || given === current
    ? undefined
    : refuse(
        'Conflict',
        `${path} is outdated: ${kind} ${name} ${current === 0 ? 'was never set' : `has the version ${current}`}`,
        'get the document again and repeat your change, or omit the field',
        { path, name, resource_version: current },
      );
}
