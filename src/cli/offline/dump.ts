/** `braid offline dump`: the user's rows in the directory of a stopped store, in the form `braid import` reads. */
import type { Command } from 'commander';
import { utf8 } from '../../base/bytes.ts';
import { intersectRanges, type KeyRange } from '../../base/key-range.ts';
import { NO_REVISION, revisionBits } from '../../meta/revision.ts';
import { laterTs, tsMs } from '../../meta/timestamp.ts';
import { decodeDataValue, type Engine, isExpired } from '../../offline/formats.ts';
import { countLocks, walkValues } from '../../storage/record-walk.ts';
import { type App, addCommand } from '../command.ts';
import { flag, positive } from '../common-options.ts';
import { EXIT_DONE, EXIT_NO, EXIT_PARTLY, type ExitCode } from '../exit-code.ts';
import { rangeArgument } from '../kv/arguments.ts';
import { DATA_MODES } from '../output/mode.ts';
import type { ListShape } from '../output/printer.ts';
import type { Session } from '../session.ts';
import { formatCount, formatKey, formatNumberOf, parseId, showValue } from '../text-form.ts';
import { openStoreDirectory } from '../../offline/data-directory.ts';
import { commitOf, lastPosition, readStore, type RegionFacts } from '../../storage/store-content.ts';
import { liveInOrder } from '../../offline/verify-store.ts';

interface DumpFlags {
  readonly region?: number;
  readonly start?: string;
  readonly end?: string;
  readonly limit?: number;
}

interface DumpRow {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** Unix milliseconds; 0 means never. */
  readonly expireAtMs: number;
}

/** Rows that are not in the dump. */
interface Counts {
  expired: number;
  damaged: number;
  /** An unreadable block counts as one corrupt row, but holds an unknown number of them. */
  hasLostBlock?: boolean;
}

/** Damaged rows that are named one by one. */
const DAMAGED_SHOWN_MAX = 100;

export function dumpCommand(offline: Command, app: App): void {
  addCommand<DumpFlags>(offline, app, {
    usage: 'dump <dir>',
    summary: 'Print the rows in the directory of a stopped store in key order',
    details:
      'Prints JSON lines, with expiry times, that "braid import --format rows" can read. A replica may lag, so its rows may be older than what the cluster acknowledged. Regions without a replica on this store are missing, and expired rows are skipped. The exit code is 2 if some rows are corrupt. This command changes nothing.',
    arguments: { dir: 'data directory of a store' },
    examples: [
      'braid offline dump braid-data/store-1 > rows.jsonl',
      'braid offline dump braid-data/store-1 --region 2 --limit 10 -o table',
      'braid offline dump braid-data/store-1 --start user: --end user; -o raw',
    ],
    modes: [...DATA_MODES, 'name'],
    mode: 'jsonl',
    options: [
      flag('--region <id>', 'only rows of this region').argParser((text: string) => parseId(text, 'region')),
      flag('--start <key>', 'first key'),
      flag('--end <key>', 'end of the range, exclusive'),
      flag('--limit <count>', 'maximum number of rows').argParser(positive),
    ],
    isExport: () => true,
    task: ([dir]) => `dump ${dir}`,
    run: (session, [dir], flags) => dump(session, dir as string, flags),
  });
}

async function dump(session: Session, dir: string, flags: DumpFlags): Promise<ExitCode> {
  const wanted = rangeArgument(session, flags.start, flags.end, undefined);
  const opened = await openStoreDirectory(dir);
  await using copy = opened.copy;
  const { engine } = copy;
  const { regions } = await readStore(engine, () => {
    session.signal.throwIfAborted();
    return Promise.resolve();
  });
  const live = liveInOrder(regions).filter(({ region }) => flags.region === undefined || region.id === flags.region);
  if (flags.region !== undefined && live.length === 0) {
    await session.printer.note(`absent: this store has no data of region ${flags.region}`);
    return EXIT_NO;
  }
  const chosen = live.flatMap(({ facts, region }) => {
    const range = intersectRanges(region.range, wanted);
    return range === undefined ? [] : [{ facts, range }];
  });
  const remarks = chosen.flatMap(({ facts }) => remarkOf(facts));
  const counts: Counts = { expired: 0, damaged: 0 };
  const nowMs = lastKnownMs(regions);
  const readable = chosen.filter(({ facts }) => facts.state !== 'applying').map(({ range }) => range);
  const printed = await session.printer.stream(
    rowShape(session),
    rowsOf(session, engine, readable, flags.limit, nowMs, counts),
  );
  await session.printer.note(
    `${formatNumberOf(printed, 'row')} of ${formatNumberOf(readable.length, 'region')}, as stored here: the cluster may have acknowledged newer ones`,
  );
  if (counts.expired > 0) {
    await session.printer.note(`${formatNumberOf(counts.expired, 'expired row')} skipped`);
  }
  const locks = await countLocks(engine, readable);
  if (locks > 0) {
    await session.printer.note(
      `${formatNumberOf(locks, 'lock')} of unfinished transactions left out: the dump may contain only a part of a committed transaction`,
    );
  }
  for (const remark of remarks) {
    await session.printer.note(remark);
  }
  if (counts.damaged > 0) {
    // Said whatever --quiet says: a dump is trusted to be whole.
    const atLeast = counts.hasLostBlock === true ? 'at least ' : '';
    await session.io.stderr.write(`${atLeast}${formatNumberOf(counts.damaged, 'corrupt row')} missing in this dump\n`);
    return EXIT_PARTLY;
  }
  return EXIT_DONE;
}

/**
 * The time of the cluster when this store last heard of a commit. The clock of the machine that reads the directory would
 * leave rows out that live; it is asked only if the store was never told the time.
 */
function lastKnownMs(regions: readonly RegionFacts[]): number {
  const newest = regions.reduce((ts, { apply }) => laterTs(ts, revisionBits(apply?.maxRevision ?? NO_REVISION)), 0n);
  return newest === 0n ? Date.now() : tsMs(newest);
}

/** What is missing in the rows of a region. */
function remarkOf(facts: RegionFacts): string[] {
  if (facts.state === 'applying') {
    return [
      `region ${facts.id} was skipped: it is being installed from a snapshot; start the store once to finish the installation`,
    ];
  }
  const applied = facts.apply?.appliedIndex ?? 0;
  const { index } = lastPosition(facts);
  const committed = commitOf(facts) - applied;
  return index > applied
    ? [
        `region ${facts.id} has ${formatNumberOf(index - applied, 'log entry', 'log entries')} not yet applied to its rows, ${formatCount(Math.max(0, committed))} of them known to be committed; see "braid offline inspect DIR ${facts.id} --log ${applied + 1}.."`,
      ]
    : [];
}

async function* rowsOf(
  session: Session,
  engine: Engine,
  ranges: readonly KeyRange[],
  limit: number | undefined,
  nowMs: number,
  counts: Counts,
): AsyncGenerator<readonly DumpRow[], void, undefined> {
  let left = limit ?? Infinity;
  for (const range of ranges) {
    for await (const page of walkValues(engine, range)) {
      session.signal.throwIfAborted();
      const rows: DumpRow[] = [];
      for (const record of page) {
        const decoded = record.type === 'record' ? decodeDataValue(record.value) : undefined;
        if (decoded === undefined) {
          counts.damaged++;
          counts.hasLostBlock ||= record.type === 'unreadable';
          if (counts.damaged <= DAMAGED_SHOWN_MAX) {
            const shown = formatKey(record.key, session.options.keyFormat);
            const reason = record.type === 'record' ? 'the bytes are not a valid stored value' : record.reason;
            const what = record.type === 'unreadable' ? 'the block of rows from' : 'the row';
            await session.io.stderr.write(`${what} ${shown} cannot be read: ${reason}\n`);
          }
        } else if (isExpired(decoded.expireAtMs, nowMs)) {
          counts.expired++;
        } else if (left > 0) {
          left--;
          rows.push({ key: record.key, ...decoded });
        }
      }
      yield rows;
      if (left <= 0) {
        return;
      }
    }
  }
}

function rowShape(session: Session): ListShape<DumpRow> {
  const { keyFormat, valueFormat } = session.options;
  const key = (row: DumpRow): string => formatKey(row.key, keyFormat);
  const expiry = ({ expireAtMs }: DumpRow): string | undefined =>
    expireAtMs === 0 ? undefined : new Date(expireAtMs).toISOString();
  return {
    kind: 'RowList',
    columns: [
      { head: 'key', cell: key },
      { head: 'value', cell: (row) => showValue(row.value, valueFormat).text },
      { head: 'expires', cell: (row) => expiry(row) ?? '' },
      { head: 'size', cell: (row) => row.value.length, align: 'right', isWide: true },
    ],
    toObject: (row) => {
      const { text, encoding } = showValue(row.value, valueFormat);
      return { key: key(row), value: text, encoding, expireAt: expiry(row) };
    },
    name: key,
    raw: (row) => Buffer.concat([utf8(`${key(row)}\t`), row.value, utf8('\n')]),
  };
}
