/** The names of the files of a backup. `../repository.ts` says what each of them holds. */

export const MANIFEST_FILE = 'manifest.json';
export const DOCUMENTS_FILE = 'documents.yaml';
export const GROUPS_FILE = 'groups.json';
export const ORIGIN_FILE = 'unfinished.jsonl';

const padded = (number: number): string => String(number).padStart(6, '0');

export const rangeFileName = (number: number): string => `range-${padded(number)}.braid`;
export const checkpointName = (number: number): string => `unfinished-${padded(number)}.jsonl`;

export const isRangeFileName = (name: string): boolean => /^range-\d{6,15}\.braid$/.test(name);
export const isCheckpointName = (name: string): boolean => /^unfinished-\d{6,15}\.jsonl$/.test(name);

/** Whether a manifest can list the name. */
export const isContentName = (name: string): boolean =>
  name === DOCUMENTS_FILE || name === GROUPS_FILE || isRangeFileName(name);

/** Returns the number in the name of a range file or a checkpoint, and 0 for the other names. */
export const numberOf = (name: string): number => Number(/\d+/.exec(name)?.[0] ?? 0);

/** The names of an archive's manifests begin with this. */
export const ARCHIVE_MANIFESTS = 'manifests/';
