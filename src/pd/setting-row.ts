/**
 * The form in which a setting of PD is declared. Its row is the only place that states its default, meaning and range. Files, flags,
 * variables, the Config document, the parameters of schedulers and the manual all derive from it.
 *
 * The name of the property gives the key and the unit: `storeDownMs` is the duration `store-down`, `logKeepBytes` is the size
 * `log-keep`, and a name that ends in `Ratio` may have a fraction.
 */
export interface SettingRow<Value> {
  readonly initial: Value;
  /**
   * The values that can be set at run time, both inclusive; for a list, its length. Without a range, a change needs a restart. Files,
   * flags and variables may give any positive value, and also 0 if the range includes it.
   */
  readonly range?: readonly [min: number, max: number];
  readonly description: string;
}

export type SettingRows<Config> = { readonly [Property in keyof Config]: SettingRow<Config[Property]> };

export const rowsOf = <Config>(rows: SettingRows<Config>): (readonly [keyof Config & string, SettingRow<unknown>])[] =>
  Object.entries(rows) as [keyof Config & string, SettingRow<unknown>][];

export const defaultsOf = <Config>(rows: SettingRows<Config>): Config =>
  Object.freeze(Object.fromEntries(rowsOf(rows).map(([property, { initial }]) => [property, initial]))) as Config;

export const numberKindOf = (property: string): 'duration' | 'size' | 'ratio' | 'integer' =>
  property.endsWith('Ms')
    ? 'duration'
    : property.endsWith('Bytes')
      ? 'size'
      : property.endsWith('Ratio')
        ? 'ratio'
        : 'integer';

/** Returns the key of a setting in files and documents, without its section. */
export const keyOf = (property: string): string =>
  property.replace(/(?:Ms|Bytes)$/, '').replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
