/**
 * The encoding of the entries in one block of a range file. Numbers are big-endian.
 *
 * ```text
 * key length (4) · value length (4) · expiry, ms (8) · revision (8) · key · value
 * ```
 */

/** One entry of the cluster, as a backup stores it. */
export interface BackupEntry {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** In Unix milliseconds of cluster time, or 0 if the entry never expires. */
  readonly expireAtMs: number;
  /** The revision that its region gave the write, or 0 if the value has none. It is not a commit timestamp of PD. */
  readonly revision: bigint;
}

const ENTRY_HEAD_BYTES = 24;
const HIGH_WORD = 2 ** 32;

/** Returns the size of an entry in a block. */
export const storedBytes = ({ key, value }: BackupEntry): number => ENTRY_HEAD_BYTES + key.length + value.length;

/** @param sizeBytes the sum of {@link storedBytes} over the entries */
export function encodeBlock(entries: readonly BackupEntry[], sizeBytes: number): Uint8Array {
  const block = new Uint8Array(sizeBytes);
  const view = new DataView(block.buffer);
  let at = 0;
  for (const { key, value, expireAtMs, revision } of entries) {
    view.setUint32(at, key.length);
    view.setUint32(at + 4, value.length);
    view.setUint32(at + 8, Math.floor(expireAtMs / HIGH_WORD));
    view.setUint32(at + 12, expireAtMs % HIGH_WORD);
    view.setBigUint64(at + 16, revision);
    at += ENTRY_HEAD_BYTES;
    block.set(key, at);
    at += key.length;
    block.set(value, at);
    at += value.length;
  }
  return block;
}

/** Returns the entries as views of the block, or undefined if the block is malformed. */
export function decodeBlock(block: Uint8Array): BackupEntry[] | undefined {
  const view = new DataView(block.buffer, block.byteOffset, block.length);
  const entries: BackupEntry[] = [];
  let at = 0;
  while (at < block.length) {
    if (block.length - at < ENTRY_HEAD_BYTES) {
      return undefined;
    }
    const keyAt = at + ENTRY_HEAD_BYTES;
    const valueAt = keyAt + view.getUint32(at);
    const end = valueAt + view.getUint32(at + 4);
    const expireAtMs = view.getUint32(at + 8) * HIGH_WORD + view.getUint32(at + 12);
    if (end > block.length || !Number.isSafeInteger(expireAtMs)) {
      return undefined;
    }
    entries.push({
      key: block.subarray(keyAt, valueAt),
      value: block.subarray(valueAt, end),
      expireAtMs,
      revision: view.getBigUint64(at + 16),
    });
    at = end;
  }
  return entries;
}
