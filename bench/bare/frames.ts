/** What the bare pipeline sends: puts one behind the other, each with two lengths in front. Every frame gets an empty answer. */
export const APPEND = '/bench.Bare/Append';

export type Put = readonly [key: Uint8Array, value: Uint8Array];

const HEAD_BYTES = 8;

export function encodePuts(puts: readonly Put[]): Uint8Array {
  const frame = Buffer.allocUnsafe(puts.reduce((sum, [key, value]) => sum + HEAD_BYTES + key.length + value.length, 0));
  let at = 0;
  for (const [key, value] of puts) {
    at = frame.writeUInt32LE(value.length, frame.writeUInt32LE(key.length, at));
    frame.set(key, at);
    frame.set(value, at + key.length);
    at += key.length + value.length;
  }
  return frame;
}

export function forEachPut(frame: Uint8Array, take: (...put: Put) => void): void {
  const { buffer, byteOffset } = frame;
  const view = new DataView(buffer);
  for (let at = byteOffset; at < byteOffset + frame.length;) {
    const key = new Uint8Array(buffer, at + HEAD_BYTES, view.getUint32(at, true));
    const value = new Uint8Array(buffer, at + HEAD_BYTES + key.length, view.getUint32(at + 4, true));
    take(key, value);
    at += HEAD_BYTES + key.length + value.length;
  }
}
