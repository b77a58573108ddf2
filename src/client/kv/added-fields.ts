/**
 * The fields that a schema has added to the values that it has read, or has replaced in them, such as a decrypted secret. A program can
 * copy them into any value, for any key, so a codec without `encode` remembers them and never stores them.
 */
import { unstorable } from './codecs.ts';
import { fieldsOf, fieldText, firstDifference, forEachExtraField } from './differences.ts';

/** A schema that derives the names of fields from the data must not fill the memory. */
const FIELDS_MAX = 10_000;

/** The elements of an array can move, so their positions do not count. */
const idOf = (path: readonly string[]): string =>
  path.map((name) => (/^\d+$/.test(name) ? '\0' : `${name}\0`)).join('');

/** One block of a cipher. A shorter text that the schema replaces is more likely an unknown name that has a fallback. */
const CIPHERTEXT_MIN = 16;

const folded = (text: string): string => text.trim().toLowerCase();

/**
 * Whether a field may show what its stored form hides. That form is null as the placeholder of a computed field, or a ciphertext: a
 * text, bytes, or an object in place of a simple value. Trimming a text or changing its case reveals nothing.
 */
function isReplaced(stored: unknown, field: unknown): boolean {
  if (stored === field || field === null) {
    return false;
  }
  if (typeof stored === 'string') {
    return stored.length >= CIPHERTEXT_MIN && (typeof field !== 'string' || folded(stored) !== folded(field));
  }
  return ArrayBuffer.isView(stored)
    ? firstDifference(stored, field) !== undefined
    : stored === null || (typeof stored === 'object' && typeof field !== 'object');
}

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
    if (isReplaced(stored, output)) {
      visit([]);
    } else {
      forEachExtraField(output, [stored], visit, isReplaced);
    }
  }

  /** @throws InvalidArgumentError if the value has one of the fields */
  refuseIn(value: unknown, path: readonly string[] = []): void {
    if (this.#ids.size === 0 || value === undefined || value === null) {
      return;
    }
    if (this.#ids.has(idOf(path))) {
      throw unstorable(
        `${fieldText(path.join('.'))} was added or replaced by the schema on a read`,
        'give the codec the option encode, which omits a computed field or encrypts it again; to store a default or a corrected value, pass encode: (value) => value',
        { field: path.join('.') },
      );
    }
    for (const [name, field] of path.length < this.#depth ? fieldsOf(value) : []) {
      this.refuseIn(field, [...path, name]);
    }
  }
}
