/** Reads a TLS option, which is a path or PEM text. */
import { readFileSync } from 'node:fs';
import { utf8 } from '../../base/bytes.ts';
import { isPemText } from '../../base/credentials.ts';

export const readPem = (source: string): Uint8Array => (isPemText(source) ? utf8(source) : readFileSync(source));
