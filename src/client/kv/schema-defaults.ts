/**
 * Stores the defaults that a schema has filled in, because the next read could generate another id or time. A field that the schema
 * computes is never stored, because it may be a secret. The schema ignores what is stored in the place of such a field.
 */
import { types } from 'node:util';
import { warnOnce } from '../../env/real/real-process.ts';
import { type Difference, fieldText, groupInto } from './differences.ts';

export const isAdded = ({ before, after, owner }: Difference): boolean =>
  before === undefined && after !== undefined && !Array.isArray(owner);

/** Returns another value of the same form, which a schema that declares the field is likely to accept. */
function nearMiss(value: unknown): unknown {
  if (typeof value === 'string') {
    return value.replace(/\d(?=\D*$)|[a-z](?=[^a-z\d]*$)|$/i, (last) =>
      /\d/.test(last) ? `${Number(last !== '1')}` : last === 'a' ? 'b' : 'a',
    );
  }
  if (value instanceof Object && Object.keys(value).length > 0 && !ArrayBuffer.isView(value)) {
    const fields = Object.entries(value).map(([name, field]) => [name, nearMiss(field)]);
    return Array.isArray(value) ? fields.map(([, field]) => field) : Object.fromEntries(fields);
  }
  if (types.isDate(value)) {
    const later = structuredClone(value);
    later.setTime(value.getTime() + 1000);
    return later;
  }
  return typeof value === 'number' ? value + 1 : !value;
}

type Field = Omit<Difference, 'before'>;

const fill = (fields: readonly Field[], make = (value: unknown): unknown => value): void =>
  fields.forEach(({ owner, name, after }) => Reflect.set(owner, name, make(after)));

const omit = (fields: readonly Field[]): void =>
  fields.forEach(({ owner, name }) => Reflect.deleteProperty(owner, name));

/** The same field of all elements is tried at once, so that a long list takes linear time. */
const groupsOf = (fields: readonly Field[]): Iterable<Field[]> =>
  groupInto(new Map<string, Field[]>(), fields, ({ owner, name }) =>
    Array.isArray(owner) ? '' : `${name} ${Object.keys(owner).join()}`,
  ).values();

/** Returns the fields within a default. They belong to a copy, because the schema may still use the default itself. */
function fieldsWithin({ path, owner, name, after }: Field): Field[] {
  const copy = Array.isArray(after) ? after.slice() : after?.constructor === Object ? { ...after } : undefined;
  Reflect.set(owner, name, copy ?? after);
  return Object.entries(copy ?? {}).map(([key, value]) => ({
    path: `${path}.${key}`,
    owner: copy as object,
    name: key,
    after: value,
  }));
}

/**
 * Sets those fields of an input that the schema reads, at any depth, and removes the others.
 * @param changes returns the paths at which the output has changed, or the empty path if the schema refuses the input
 * @param hasAllDefaults no default is generated anymore, so the change of a field with another name counts too
 */
export function keepDefaults(fields: readonly Field[], changes: () => Set<string>, hasAllDefaults: boolean): void {
  for (const group of groupsOf(fields)) {
    fill(group, nearMiss);
    let probed = changes();
    if (probed.has('')) {
      fill(group, () => [[]]);
      probed = changes();
    }
    // The schema may need a field although it has ignored the probe, for example because it limits a number.
    if (!probed.has('') && group.some(({ path }) => !probed.has(path))) {
      omit(group);
      changes().forEach((path) => probed.add(path));
    }
    fill(group);
    // The control comes last, so that it shows every change that the clock has caused in a probe.
    const control = hasAllDefaults && probed.size > 0 ? changes() : undefined;
    const isRead = ({ path }: Field): boolean =>
      control === undefined ? probed.has('') || probed.has(path) : [...probed].some((other) => !control.has(other));
    omit(group.filter((field) => !isRead(field)));
    keepDefaults(group.filter(isRead).flatMap(fieldsWithin), changes, hasAllDefaults);
  }
}

/** Adds those of the fields to their input that are defaults and can be stored. */
export function addDefaults(added: readonly Field[], changes: () => Set<string>): void {
  for (const group of groupsOf(added)) {
    keepDefaults(group, changes, false);
    const defaults = group
      .filter(({ owner, name }) => Object.hasOwn(owner, name))
      .map((field) => ({ ...field, after: Reflect.get(field.owner, field.name) as unknown }));
    // A default may be no valid input, or be converted again. It is stored if that changes nothing that is steady without it.
    const changed = defaults.length === 0 ? [] : [...changes()];
    if (changed.length > 0) {
      omit(defaults);
      const unsteady = changes();
      defaults.forEach(({ path }) => unsteady.delete(path));
      fill(changed.every((path) => unsteady.has(path)) ? defaults : []);
    }
  }
  // Standard Schema shows only the output, so the input of a default that is converted further cannot be known.
  const unstable = added.every(({ owner, name }) => Object.hasOwn(owner, name)) ? new Set() : changes();
  const lost = added.find(({ path }) => unstable.has(path))?.path;
  if (lost !== undefined) {
    warnOnce(
      'BRAID_SCHEMA_DEFAULT',
      `A schema generates ${fieldText(lost)} in a form that cannot be stored, so each read returns another value: write the field yourself.`,
    );
  }
}
