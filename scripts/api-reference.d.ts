/** The part of `api-reference.js` that tests use. */
export function unexportedTypes(paths: readonly string[]): string[];
