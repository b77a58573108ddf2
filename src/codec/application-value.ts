/** MessagePack for the values of applications, with the extensions of msgpackr that keep JavaScript's types. */
import { Packr, Unpackr } from 'msgpackr';

/** Objects are stored as records, which tells them from a Map. Each value contains the definitions of its own records. */
const OPTIONS = { useRecords: true, moreTypes: true, useBigIntExtension: true, copyBuffers: true } as const;

/** A packer numbers its records by what it has packed before, so only a new one gives equal values equal bytes. */
export const packValue = (value: unknown): Uint8Array => new Uint8Array(new Packr(OPTIONS).pack(value));

export const unpackValue = (bytes: Uint8Array): unknown => new Unpackr(OPTIONS).unpack(bytes);
