/** The stored form of a catalog. It loads no value codec, because every command that writes a key looks for tables with it. */
import { encodeTuple } from '../base/tuple-encoding.ts';
import { utf8Codec } from '../client/kv/codecs.ts';
import type { FormatName } from '../client/kv/schema.ts';
import type { IndexFields } from './definition.ts';

/** An element of the stored catalog. An index of format 9 has no fields until it is adopted. */
export interface IndexState {
  /** The slot. */
  readonly name: string;
  readonly state: 'building' | 'ready' | 'dropped';
  readonly shape: string;
  readonly fields?: IndexFields;
  readonly unique?: boolean;
  readonly format?: FormatName;
}

export const CATALOG_KEY: Uint8Array = encodeTuple(['catalog']);
export const CODECS_KEY: Uint8Array = encodeTuple(['codecs']);

export const nameOf = (slot: string): string => slot.replace(/\.\d+$/, '');

/** Returns undefined for the value of an application's own key that ends with `'catalog'`. */
export function statesIn(bytes: Uint8Array): readonly IndexState[] | undefined {
  try {
    const states = JSON.parse(utf8Codec.decode(bytes)) as readonly IndexState[];
    const isState = ({ name, state, shape }: IndexState): boolean =>
      typeof name === 'string' && typeof shape === 'string' && ['building', 'ready', 'dropped'].includes(state);
    return states.every(isState) ? states : undefined;
  } catch {
    return undefined;
  }
}
/** A writer puts the id of a record here if an unfinished index cannot hold it. Each such write makes the build begin again. */
export const invalidKey = (slot: string): Uint8Array => encodeTuple(['progress', slot, 'invalid']);
