/** Decides what the common flag `--key-format` means for an import, and says so where it has no effect. */
import type { KeyFormat } from '../text-form.ts';
import type { Reading } from './recognise.ts';

export interface FormatFlags {
  /** It is undefined unless the flag was given. */
  readonly key: KeyFormat | undefined;
  /** Whether the user chose `--value-as`. */
  readonly hasValueAs?: boolean;
}

/** Returns the format that the key column is decoded from, or undefined if its text is the key. */
export const keyColumnFormat = ({ key }: FormatFlags): KeyFormat | undefined =>
  key === 'text' || key === 'escaped' ? undefined : key;

export function formatRemark(flags: FormatFlags, { format, layout }: Reading): string | undefined {
  const { key } = flags;
  const hasKeyColumn = format !== 'rows' && format !== 'etcd' && format !== 'consul';
  const isApplied = hasKeyColumn ? keyColumnFormat(flags) !== undefined : format === 'rows' && layout === undefined;
  const why = !hasKeyColumn
    ? 'this format defines how its keys are written'
    : 'only --key-format with hex, base64 or auto decodes the key column';
  return key === undefined || isApplied ? undefined : `the key format ${key} is not used to read the file: ${why}`;
}
