/** Corrupts files in place, so that a process that has them open or mapped sees the change. */
import { closeSync, openSync, readFileSync, readSync, writeSync } from 'node:fs';

export function flipBit(path: string, byte: number, bit: number = 0): void {
  const file = openSync(path, 'r+');
  try {
    const content = Buffer.alloc(1);
    readSync(file, content, 0, 1, byte);
    writeSync(file, Uint8Array.of(content.readUInt8() ^ (1 << bit)), 0, 1, byte);
  } finally {
    closeSync(file);
  }
}

/** Flips a bit in the last byte of each occurrence of the text, and returns their number. */
export function flipEvery(path: string, text: string): number {
  const content = readFileSync(path);
  let count = 0;
  for (let at = content.indexOf(text); at >= 0; at = content.indexOf(text, at + 1)) {
    flipBit(path, at + text.length - 1);
    count++;
  }
  return count;
}
