/** The flags that choose the replica for a read. */
import { InvalidArgumentError, Option } from 'commander';
import { parseDurationMs } from '../../base/units.ts';
import type { ReadMode } from '../../client/core/call.ts';
import type { Braid } from '../../client/kv/kv.ts';
import { choice, flag } from '../common-options.ts';
import { UsageError } from '../failure.ts';
import type { Session } from '../session.ts';

export interface ReadFlags {
  readonly read?: ReadMode;
  readonly maxStale?: number;
  readonly zone?: string;
}

function staleness(text: string): number {
  const ms = /^inf(inity)?$/i.test(text) ? Infinity : parseDurationMs(text);
  if (ms === undefined) {
    throw new InvalidArgumentError('Write a duration with its unit, for example 5s, or infinity.');
  }
  return ms;
}

export const readFlags = (): Option[] => [
  // These two have no variables, so that the environment cannot make the reads of a script stale.
  new Option('--read <replica>', 'replica to read from: leader (the default), follower or nearest').argParser(
    choice(['leader', 'follower', 'nearest']),
  ),
  new Option('--max-stale <duration>', 'with --read nearest: how old the data may be, or infinity').argParser(
    staleness,
  ),
  flag('--zone <name>', 'with --read nearest: prefer the stores with this zone label'),
];

/** Returns the data interface with the replica that the flags choose. */
export async function readingDb(session: Session, { read, maxStale, zone }: ReadFlags): Promise<Braid> {
  if (read === 'nearest' && maxStale === undefined) {
    throw new UsageError('--read nearest needs --max-stale', 'add for example --max-stale 5s or --max-stale infinity');
  }
  if (read !== 'nearest' && maxStale !== undefined) {
    throw new UsageError('--max-stale needs --read nearest', 'add --read nearest, or omit --max-stale');
  }
  const db = await session.db(read === 'nearest' ? zone : undefined);
  return read === undefined ? db : db.with({ read, maxStaleMs: maxStale });
}
