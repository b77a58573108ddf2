/** A variable that a script has not set must not widen the range of a command. */
import type { Option } from 'commander';
import { flag } from './common-options.ts';
import { UsageError } from './failure.ts';

export interface BoundFlags {
  readonly prefix?: string | undefined;
  readonly toPrefix?: string;
  readonly start?: string;
  readonly end?: string;
  readonly allowEmpty?: true;
}

export const allowEmptyFlag = (): Option =>
  flag('--allow-empty', 'accept an empty prefix or bound, although it may select all keys');

/** An array without elements has no bytes either. */
const EMPTY = /^(\\\[\s*\])?$/;

/** For a command that has no `--allow-empty`, because omitting the bound says the same. */
export function refuseEmptyBound(name: string, text: string | undefined): void {
  if (text !== undefined && EMPTY.test(text)) {
    throw new UsageError(`${name} is empty, so it would not limit the keys`, 'if that is intended, omit it');
  }
}

export function refuseEmptyBounds({ prefix, toPrefix, start, end, allowEmpty }: BoundFlags): void {
  for (const [name, text] of Object.entries({ prefix, 'to-prefix': toPrefix, start, end })) {
    if (text !== undefined && EMPTY.test(text) && allowEmpty !== true) {
      throw new UsageError(
        'a bound of the range is empty',
        `give --${name} at least one byte, or add --allow-empty if it is meant to set no limit`,
      );
    }
  }
}
