/** SHA-256 in hexadecimal. Only this file of the backup code imports `node:crypto`, which also has sources of randomness. */
import { createHash } from 'node:crypto';

export const sha256Of = (content: string | Uint8Array): string => createHash('sha256').update(content).digest('hex');

export interface Sha256 {
  update(bytes: Uint8Array): unknown;
  digest(encoding: 'hex'): string;
}

export const newSha256 = (): Sha256 => createHash('sha256');
