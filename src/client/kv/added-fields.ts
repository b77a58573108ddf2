/**
 * The fields that a schema has added to the values that it has read, such as a decrypted secret. A program can copy them into any
 * value, for any key, so a codec without `encode` remembers them and never stores them.
 */
import { unstorable } from './codecs.ts';
import { fieldsOf, fieldText, forEachExtraField } from './differences.ts';

/** A schema that derives the names of fields from the data must not fill the memory. */
const FIELDS_MAX = 10_000;

/** The elements of an array can move, so their positions do not count. */
const idOf = (path: readonly string[]): string => path.map((name) => (/^\d+$/.test(name) ? '' : name)).join('\0');

export class AddedFields {
  /** The field that was seen least recently is the first. */
  readonly #ids = new Set<string>();
  #depth = 0;

  note(output: unknown, stored: unknown): void {
    const visit = (path: readonly string[]): void => {
      this.#ids.delete(idOf(path));
      this.#ids.add(idOf(path));
      this.#depth = Math.max(this.#depth, path.length);
      if (this.#ids.size > FIELDS_MAX) {
        this.#ids.delete(this.#ids.values().next().value as string);
      }
    };
    // A stored null may be the placeholder of a computed field.
    forEachExtraField(output, [stored], visit, true);
  }

  /** @throws InvalidArgumentError if the value has one of the fields */
  refuseIn(value: unknown, above: readonly string[] = []): void {
    for (const [name, field] of above.length < this.#depth ? fieldsOf(value) : []) {
      const path = [...above, name];
      if (field !== undefined && field !== null && this.#ids.has(idOf(path))) {
        throw unstorable(
          `${fieldText(path.join('.'))} was added by the schema on a read`,
          'give the codec the option encode, which omits a computed field; to store a default, pass encode: (value) => value',
          { field: path.join('.') },
        );
      }
      this.refuseIn(field, path);
    }
  }
}
