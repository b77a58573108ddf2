/**
 * The stored values that one entry is about to replace, read before it is executed. If they are too many for memory, a large one
 * is kept as a stub: its expiry and revision without its content. The records that copy it are then built later, one at a time.
 */
import { EMPTY_BYTES, toLatin1 } from '../base/bytes.ts';
import type { OldValue } from '../codec/command.ts';
import { decodeDataValue, encodeDataValue, expiryOf } from '../codec/data-value.ts';
import type { StoredPair } from '../codec/snapshot-record.ts';
import { dataKey } from '../engine/keyspace.ts';
import type { Engine, FoundExpiry } from '../env/engine.ts';

/** A stub takes about half of this. */
const STUB_FROM_BYTES = 512;

/** Returns undefined if the user key has no value. It blocks like `Engine.getSync`. */
export function readExpiry(engine: Engine, key: Uint8Array): FoundExpiry | undefined {
  if (engine.expirySync !== undefined) {
    return engine.expirySync(dataKey(key));
  }
  const stored = engine.getSync(dataKey(key));
  return stored && { expireAtMs: expiryOf(stored), bytesRead: stored.length };
}

/**
 * Returns what a write of the key would replace, or undefined if finding that out might have to wait for the disk.
 * @param unwritten the newest write of the key that may not be in the engine yet
 */
export function peekOldValue(
  engine: Engine,
  key: Uint8Array,
  unwritten: { readonly value: Uint8Array | undefined } | undefined,
): OldValue | undefined {
  if (unwritten !== undefined) {
    return unwritten.value === undefined ? 'absent' : expiryOf(unwritten.value);
  }
  const mayWait = engine.isCold?.() === true && engine.isCached?.(dataKey(key), 'expiry') !== true;
  return mayWait ? undefined : (readExpiry(engine, key)?.expireAtMs ?? 'absent');
}

export class ReplacedValues {
  /** By their user keys in Latin-1. */
  readonly values: Map<string, Uint8Array | undefined> = new Map();
  /** The keys of which the entry needs no more than this. */
  readonly expiries: Map<string, FoundExpiry | undefined> = new Map();
  /** They must be built before the entry's data is written. */
  readonly deferred: (() => Iterable<StoredPair>)[] = [];
  readonly #engine: Engine;
  /** Each stub has memory of its own, by which any view of it is recognized. */
  #stubs: Set<ArrayBufferLike> | undefined;

  constructor(engine: Engine) {
    this.#engine = engine;
  }

  get hasStubs(): boolean {
    return this.#stubs !== undefined;
  }

  isStub(bytes: Uint8Array | undefined): boolean {
    return bytes !== undefined && this.#stubs?.has(bytes.buffer) === true;
  }

  readWhole(key: Uint8Array): Uint8Array | undefined {
    return this.#engine.getSync(dataKey(key));
  }

  /** Reads whole values, and the expiries of other keys. Returns false as soon as the bytes that were read exceed the limit. */
  load(keys: readonly Uint8Array[], expiryKeys: readonly Uint8Array[], bytesMax: number): boolean {
    let bytes = 0;
    for (const key of keys) {
      const text = toLatin1(key);
      if (!this.values.has(text)) {
        const stored = this.readWhole(key);
        this.values.set(text, stored);
        bytes += stored?.length ?? 0;
        if (bytes > bytesMax) {
          return false;
        }
      }
    }
    return expiryKeys.every((key) => (bytes += this.loadExpiry(key)) <= bytesMax);
  }

  /** Returns the bytes that were read. */
  loadExpiry(key: Uint8Array): number {
    const found = readExpiry(this.#engine, key);
    this.expiries.set(toLatin1(key), found);
    return found?.bytesRead ?? 0;
  }

  /** Makes a stub if the value is large. Returns the bytes that were read. */
  loadStub(key: Uint8Array): number {
    const stored = this.readWhole(key) ?? EMPTY_BYTES;
    const value = stored.length < STUB_FROM_BYTES ? undefined : decodeDataValue(stored);
    if (value !== undefined) {
      const stub = new Uint8Array(encodeDataValue(EMPTY_BYTES, value.expireAtMs, value.revision));
      (this.#stubs ??= new Set()).add(stub.buffer);
      this.values.set(toLatin1(key), stub);
    }
    return stored.length;
  }
}
