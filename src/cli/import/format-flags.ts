/** Decides what the common flags `--key-format` and `--value-format` mean for an import, and says so where they have no effect. */
import type { KeyFormat, ValueFormat } from '../text-form.ts';
import type { Reading } from './recognise.ts';

export interface FormatFlags {
  /** The key format that the user chose, with the flag or with its variable. */
  readonly key: { readonly format: KeyFormat; readonly isFlag: boolean } | undefined;
  /** It is undefined unless the flag was given. */
  readonly value: ValueFormat | undefined;
  /** Whether the user chose `--value-as`. */
  readonly hasValueAs?: boolean;
  readonly isDryRun: boolean;
}

/**
 * Returns the format that the key column is decoded from, or undefined if its text is the key. The variable is usually set for all
 * commands, so it does not change which keys a file has.
 */
export const keyColumnFormat = ({ key }: FormatFlags): KeyFormat | undefined =>
  key?.isFlag === true && key.format !== 'text' && key.format !== 'escaped' ? key.format : undefined;

export function formatRemarks(flags: FormatFlags, { format, layout }: Reading): readonly string[] {
  const { key, value, isDryRun } = flags;
  const hasKeyColumn = format !== 'rows' && format !== 'etcd' && format !== 'consul';
  const isApplied = hasKeyColumn ? keyColumnFormat(flags) !== undefined : format === 'rows' && layout === undefined;
  const why = !hasKeyColumn
    ? 'this format defines how its keys are written'
    : 'only the flag --key-format with hex, base64 or auto decodes the key column';
  return [
    ...(key === undefined || isApplied ? [] : [`the key format ${key.format} is not used to read the file: ${why}`]),
    ...(value === undefined || isDryRun
      ? []
      : ['--value-format has no effect: it applies to what a dry run prints, and --value-as decodes a column']),
  ];
}
