/** The stored form of the timeline's jumps. */
import { utf8 } from '../../base/bytes.ts';
import { decodeRecord, encodeRecord, fieldArray, fieldInt } from '../../codec/record.ts';
import type { Jump } from '../../meta/timeline.ts';

const VERSION = 1;

export const TIMELINE_KEY: Uint8Array = utf8('pd/timeline');

export const encodeJumps = (jumps: readonly Jump[]): Uint8Array =>
  encodeRecord(VERSION, [jumps.map(({ sinceMs, fromMs, timeMs, untilMs }) => [sinceMs, fromMs, timeMs, untilMs])]);

export const decodeJumps = (bytes: Uint8Array): Jump[] =>
  fieldArray(decodeRecord(bytes, 'timeline', VERSION, 1).fields[0], 'jumps').map((jump) => {
    const field = (i: number): number => fieldInt(fieldArray(jump, 'jump')[i], 'time of a jump');
    return { sinceMs: field(0), fromMs: field(1), timeMs: field(2), untilMs: field(3) };
  });
