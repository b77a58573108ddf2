/** Options that can be omitted or undefined, with the same meaning. */

/** Like `Partial`, but it also accepts undefined when `exactOptionalPropertyTypes` is on. */
export type Optional<T> = { readonly [Name in keyof T]?: T[Name] | undefined };

/** Returns the options that have a value, so that spreading them does not replace a default with undefined. */
export const definedOf = <T extends object>(options: Optional<T> | undefined): Partial<T> =>
  Object.fromEntries(Object.entries(options ?? {}).filter(([, value]) => value !== undefined)) as Partial<T>;
