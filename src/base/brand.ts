/**
 * Makes `instanceof` work between copies of the package. A process has two after a hot reload, in the bundles of a web framework,
 * and when it loads both `braidkv` and `braidkv-client`. Private fields remain out of reach for another copy.
 */

/** Takes the classes by their names, because a minifier changes `name` but not these keys. */
export function brandClasses(classes: Readonly<Record<string, { readonly prototype: object }>>): void {
  for (const [name, type] of Object.entries(classes)) {
    const brand = Symbol.for(`braidkv.${name}`);
    Object.defineProperty(type.prototype, brand, { value: true });
    Object.defineProperty(type, Symbol.hasInstance, {
      configurable: true,
      value(this: unknown, item: unknown): boolean {
        // A subclass inherits this method, but not every instance of this class is one of the subclass.
        return this === type
          ? typeof item === 'object' && item !== null && brand in item
          : Function.prototype[Symbol.hasInstance].call(this, item);
      },
    });
  }
}
