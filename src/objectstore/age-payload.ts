/**
 * The payload of an age file (https://age-encryption.org/v1): a nonce, then chunks of 64 KiB, each sealed with ChaCha20-Poly1305.
 * A chunk's nonce holds its number and whether it is the last, so reordering and truncation are detected.
 *
 * `age-encryption` can do this too, but its cipher is written in JavaScript, and was measured to need twice the CPU time.
 */
import { createCipheriv, createDecipheriv, hkdfSync, randomBytes } from 'node:crypto';
import { KIB } from '../base/units.ts';
import type { ByteReader } from './byte-reader.ts';

const CIPHER = 'chacha20-poly1305';
const CHUNK_BYTES: number = 64 * KIB;
const TAG_BYTES = 16;
const NONCE_BYTES = 16;

const payloadKey = (fileKey: Uint8Array, nonce: Uint8Array): Uint8Array =>
  new Uint8Array(hkdfSync('sha256', fileKey, nonce, 'payload', 32));

/** Eleven bytes of a big-endian counter, then the flag of the last chunk. */
function chunkNonce(number: number, isLast: boolean): Uint8Array {
  const nonce = Buffer.alloc(12);
  nonce.writeUIntBE(number, 5, 6);
  nonce[11] = Number(isLast);
  return nonce;
}

/** Returns the size of the content of a payload. It is negative if no payload is that short. */
export function plainBytesOf(payloadBytes: number): number {
  const sealedBytes = payloadBytes - NONCE_BYTES;
  const chunks = Math.floor(Math.max(0, sealedBytes - TAG_BYTES) / (CHUNK_BYTES + TAG_BYTES)) + 1;
  return sealedBytes - chunks * TAG_BYTES;
}

export async function* encryptPayload(
  fileKey: Uint8Array,
  plain: ByteReader,
): AsyncGenerator<Uint8Array, void, undefined> {
  const nonce = randomBytes(NONCE_BYTES);
  const key = payloadKey(fileKey, nonce);
  yield nonce;
  for (let number = 0; ; number++) {
    const { bytes, isLast } = await plain.take(CHUNK_BYTES);
    const cipher = createCipheriv(CIPHER, key, chunkNonce(number, isLast), { authTagLength: TAG_BYTES });
    yield Buffer.concat([cipher.update(bytes), cipher.final(), cipher.getAuthTag()]);
    if (isLast) {
      return;
    }
  }
}

/** Yields only chunks that were authenticated. At the first other one, it throws the result of `corrupt`. */
export async function* decryptPayload(
  fileKey: Uint8Array,
  sealed: ByteReader,
  corrupt: () => Error,
): AsyncGenerator<Uint8Array, void, undefined> {
  const key = payloadKey(fileKey, (await sealed.take(NONCE_BYTES)).bytes);
  for (let number = 0; ; number++) {
    const { bytes, isLast } = await sealed.take(CHUNK_BYTES + TAG_BYTES);
    const plain = openChunk(key, chunkNonce(number, isLast), bytes);
    // The format allows an empty chunk only as the whole of an empty file.
    if (plain === undefined || (plain.length === 0 && number > 0)) {
      throw corrupt();
    }
    yield plain;
    if (isLast) {
      return;
    }
  }
}

function openChunk(key: Uint8Array, nonce: Uint8Array, chunk: Uint8Array): Uint8Array | undefined {
  try {
    const decipher = createDecipheriv(CIPHER, key, nonce, { authTagLength: TAG_BYTES });
    decipher.setAuthTag(chunk.subarray(-TAG_BYTES));
    const plain = decipher.update(chunk.subarray(0, -TAG_BYTES));
    decipher.final();
    return plain;
  } catch {
    return undefined;
  }
}
