/** Refusals that documents of all kinds share. */
import { type Refusal, refuse } from '../schedule/verdict.ts';
import type { DocumentKind } from './resource.ts';
import { type DocumentResult, nameLike } from './resources.ts';

export const unreadable = (document: unknown, refusal: Refusal): DocumentResult<never> => ({
  ...nameLike(document),
  outcome: 'refused',
  refusal,
  warnings: [],
  before: undefined,
  after: undefined,
});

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
