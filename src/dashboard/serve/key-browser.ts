/** Reads keys and values for the page. It runs in a PD member, so it lists keys without their values and limits concurrent reads. */
import { unescapeKey, utf8 } from '../../base/bytes.ts';
import { displayJson } from '../../base/display-json.ts';
import { keyLabel, readableKey } from '../../base/readable-key.ts';
import { KIB } from '../../base/units.ts';
import { briefOf, InvalidArgumentError } from '../../client/core/errors.ts';
import type { Braid } from '../../client/kv/kv.ts';
import { msgpack } from '../../client/kv/msgpack-codec.ts';
import { all, prefix } from '../../client/kv/ranges.ts';
import type { KeyPage, ShownEntry } from '../model.ts';
import { Refusal } from './refusal.ts';
import { type TableKey, tableKeys } from './table-keys.ts';

const PAGE_KEYS = 25;
const SHOWN_BYTES_MAX = 64 * KIB;
const READS_MAX = 8;
const TIMEOUT_MS = 10_000;
/** Characters that a browser would hide, or that would reorder the text around them. */
const CONTROLS = /(?![\t\n\r])[\p{Cc}\p{Bidi_Control}]/u;

/** In hexadecimal or with escapes, the longest key would not fit into the head of an HTTP request. */
const idOf = (key: Uint8Array): string => Buffer.from(key).toString('base64url');

function keyOf(id: string): Uint8Array {
  const key = Buffer.from(id, 'base64url');
  if (id === '' || idOf(key) !== id) {
    throw new Refusal(400, 'The link does not contain a valid key. Select the key from the list.');
  }
  return key;
}

export function shownValue(value: Uint8Array): Pick<ShownEntry, 'text' | 'isEscaped' | 'sizeBytes' | 'shownBytes'> {
  const shown = value.subarray(0, SHOWN_BYTES_MAX);
  // With `stream`, a character that the limit cuts in two is left out instead of being reported as invalid.
  const text = new TextDecoder('utf-8', { ignoreBOM: true }).decode(shown, { stream: shown.length < value.length });
  const isEscaped = text.includes('\ufffd') || CONTROLS.test(text);
  return { text: isEscaped ? readableKey(shown) : text, isEscaped, sizeBytes: value.length, shownBytes: shown.length };
}

/** Shows MessagePack as JSON, unless it is invalid or too long. */
function shownRecord(value: Uint8Array, isMsgpack: boolean): ReturnType<typeof shownValue> & { isDecoded?: true } {
  const stored = shownValue(value);
  if (!isMsgpack || value.length > SHOWN_BYTES_MAX) {
    return stored;
  }
  try {
    const { text, isEscaped, sizeBytes, shownBytes } = shownValue(utf8(displayJson(msgpack().decode(value))));
    return shownBytes < sizeBytes ? stored : { ...stored, text, isEscaped, isDecoded: true };
  } catch {
    return stored;
  }
}

export type KeySource = Pick<Braid, 'get' | 'scan'>;

export class KeyBrowser {
  readonly #source: KeySource;
  #reads = 0;

  constructor(source: KeySource) {
    this.#source = source;
  }

  /**
   * @param afterId the last key of the previous page, or empty for the first page
   * @throws Refusal
   */
  async page(prefixText: string, afterId: string): Promise<KeyPage> {
    const start = unescapeKey(prefixText);
    if (start === undefined) {
      throw new Refusal(
        400,
        'In a prefix, write a backslash as \\\\, any other byte as \\xNN, and an array as \\["orders",1].',
      );
    }
    const resume = afterId === '' ? {} : { resume: keyOf(afterId) };
    const entries = await this.#read(() =>
      this.#source
        .scan(start.length === 0 ? all() : prefix(start), {
          keysOnly: true,
          limit: PAGE_KEYS + 1,
          timeoutMs: TIMEOUT_MS,
          ...resume,
        })
        .toArray(),
    );
    const describe = this.#tableKeys();
    const labelled = async ({ key }: { key: Uint8Array }) => ({
      id: idOf(key),
      label: (await describe(key))?.label ?? keyLabel(key),
    });
    const keys = await this.#read(() => Promise.all(entries.slice(0, PAGE_KEYS).map(labelled)));
    return { keys, hasMore: entries.length > PAGE_KEYS };
  }

  /** @throws Refusal */
  async entry(id: string): Promise<ShownEntry> {
    const key = keyOf(id);
    const entry = await this.#read(() => this.#source.get(key, { details: true, timeoutMs: TIMEOUT_MS }));
    if (entry === undefined) {
      throw new Refusal(404, 'This key does not exist. It may have expired or been deleted.');
    }
    const { value, revision, expireAtMs } = entry;
    const inTable = await this.#read(() => this.#tableKeys()(key));
    const { label = keyLabel(key), isMsgpack = false, recordOf } = inTable ?? {};
    const facts = { label, revision: revision?.toString(), expireAtMs };
    if (recordOf === undefined) {
      return { ...facts, ...shownRecord(value, isMsgpack) };
    }
    const record = recordOf(value);
    const stored = await this.#read(() => this.#source.get(record.key, { timeoutMs: TIMEOUT_MS }));
    const text = stored && shownRecord(stored, isMsgpack).text;
    return { ...facts, ...shownValue(value), record: { id: idOf(record.key), label: record.label, text } };
  }

  #tableKeys(): (key: Uint8Array) => Promise<TableKey | undefined> {
    return tableKeys((key) => this.#source.get(key, { timeoutMs: TIMEOUT_MS }));
  }

  async #read<T>(read: () => Promise<T>): Promise<T> {
    if (this.#reads >= READS_MAX) {
      throw new Refusal(429, 'The dashboard is overloaded. Retry in a second.');
    }
    this.#reads++;
    try {
      return await read();
    } catch (error) {
      throw new Refusal(error instanceof InvalidArgumentError ? 400 : 503, `The read failed: ${briefOf(error)}`);
    } finally {
      this.#reads--;
    }
  }
}
