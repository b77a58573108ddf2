/**
 * A schema may change a stored value when it is read: it drops unknown fields, adds computed ones, or replaces invalid ones. Writing
 * that output back would store the change, so it is refused. The option `encode` says how the output is stored, but a stored field
 * that neither of the two has would still be lost.
 */
import { escapeKey } from '../../base/bytes.ts';
import { processWide } from '../../env/real/real-process.ts';
import { keyText } from '../core/call.ts';
import { InvalidArgumentError } from '../core/errors.ts';
import { fieldText } from './differences.ts';

/**
 * @param isIntended the change is made by `encode`, so it does not forbid a write-back
 * @param findChange returns the first field that a write-back would store differently. It must be called immediately or not at all.
 */
export type OnSchemaRead = (key: Uint8Array, isIntended: boolean, findChange: () => string | undefined) => void;

/** A codec may be wrapped by another one, or come from another copy of the package, so it finds its observer here. */
const reading: { observer?: { readonly key: Uint8Array; readonly onRead: OnSchemaRead } | undefined } = processWide(
  'schema-observer',
  () => ({}),
);

/** Calls `onRead` for each schema that `decode` uses. */
export function observeSchemas<T>(key: Uint8Array, onRead: OnSchemaRead, decode: () => T): T {
  const outer = reading.observer;
  reading.observer = { key, onRead };
  try {
    return decode();
  } finally {
    reading.observer = outer;
  }
}

export const noteSchemaRead = (isIntended: boolean, findChange: () => string | undefined): void =>
  reading.observer?.onRead(reading.observer.key, isIntended, findChange);

/** @param path the field that the schema has changed, if any */
export function refuseWriteBack(key: Uint8Array, path: string | undefined): void {
  if (path !== undefined) {
    const holder = path.split('.').slice(0, -1).join('.');
    throw new InvalidArgumentError(
      `${keyText(key)} cannot be written back, because its schema changed ${fieldText(path)} when it was read`,
      {
        hint: `describe ${holder === '' ? 'the value' : `the nested object ${holder}`} with a schema that keeps unknown fields, such as z.looseObject; if the schema adds or converts fields, also give the codec the option encode; to remove a stored field, let the schema return it as undefined and omit it in encode`,
        details: { key: escapeKey(key), field: path },
      },
    );
  }
}
