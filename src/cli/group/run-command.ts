/** `braid group run`: one task or several, until Ctrl-C or SIGTERM. Says on stderr what it reads and what troubles it. */
import type { Command, Option } from 'commander';
import type { GroupStart } from '../../client/group/options.ts';
import { DEFAULT_GROUP_CONFIG, skippedIds } from '../../taskgroup/config.ts';
import { ALLOWED_SETTINGS, allowedOf } from '../../taskgroup/settings.ts';
import { type App, addCommand } from '../command.ts';
import { count, flag, revision } from '../common-options.ts';
import { moment } from '../ctl/moment.ts';
import { UsageError } from '../failure.ts';
import { packageVersion } from '../package-version.ts';
import type { Session } from '../session.ts';
import { untilStopped } from '../stop-signal.ts';
import { TASK_NAMES, settingFlag, settingsOf } from './config-flags.ts';
import { openKeyIndex } from './key-index.ts';
import { statusTeller, taskLogger, warningTeller } from './task-remarks.ts';

export interface OriginFlags {
  readonly stream?: string;
  readonly from?: GroupStart;
  readonly kafka?: string;
}

interface RunFlags extends OriginFlags {
  readonly workers: number;
}

export const STARTS =
  'now, earliest, initial (all entries, then changes), a time ago such as 15m, a time in ISO 8601, or a revision';

export function startPoint(text: string): GroupStart {
  if (text === 'now' || text === 'earliest' || text === 'initial') {
    return text;
  }
  if (!/^\d/.test(text)) {
    throw new UsageError(`${JSON.stringify(text)} is not a valid start position`, `write ${STARTS}`);
  }
  return /^\d+$/.test(text) ? revision(text) : new Date(moment(text));
}

export const originFlags = (): Option[] => [
  flag('--stream <name>', 'stream that a new group reads; defaults to the stream with the name of the group'),
  flag('--from <start>', `where a new group starts: ${STARTS} (default: now)`).argParser(startPoint),
  flag('--kafka <address>', 'coordinate through these Kafka brokers instead of PD'),
];

export function runCommand(group: Command, app: App): void {
  addCommand<RunFlags>(group, app, {
    usage: 'run <name>',
    summary: 'Run one task of a group and deliver its share of a stream to a sink',
    details:
      'The first task creates the group. If "group create" made the group, its sink and settings are the defaults for its tasks. Start the same command elsewhere to share the work. Every change is delivered at least once, and the changes of each key are delivered in order. On Ctrl-C or SIGTERM, the task saves its positions and hands its partitions to the other tasks.',
    arguments: { name: 'name of the group' },
    examples: [
      'braid group run orders --sink jsonl:./out',
      'braid group run search --stream orders --from initial --sink http://localhost:8080/changes',
      'braid group run orders --kafka broker:9092 --sink kafka://broker:9092/orders --format debezium',
    ],
    modes: ['jsonl'],
    options: [
      ...originFlags(),
      flag('--workers <count>', 'number of tasks in this process; each has its own sink, and all share one core')
        .argParser(count(1, DEFAULT_GROUP_CONFIG.tasksMax))
        .default(1),
      ...TASK_NAMES.map(settingFlag),
    ],
    task: ([name]) => `run a task of group ${name}`,
    run: async (session, [name = ''], flags) => {
      await untilStopped(session, (stop) => runUntil(stop, session, name, flags));
    },
  });
}

async function runUntil(stop: AbortController, session: Session, group: string, flags: RunFlags): Promise<void> {
  const { openSink, parseSink } = await import('../../taskgroup/sinks/open.ts');
  const own = settingsOf(flags);
  const settings = allowedOf(ALLOWED_SETTINGS, own);
  // A mistake in these flags must not leave a new group behind.
  [own.sink, own.deadLetter].filter((text) => text !== undefined).forEach(parseSink);
  skippedIds(own);
  const admin = await session.admin();
  const { stream, from, kafka, workers } = flags;
  const { signal } = stop;
  let failure: Error | undefined;
  const fail = (error: Error): void => {
    failure ??= error;
    stop.abort();
  };
  // No second try mends a closed pipe.
  const stdout = (text: string): Promise<void> =>
    session.io.stdout.write(text).catch((error: Error) => {
      fail(error);
      throw error;
    });
  const about = { cluster: String(admin.clusterId), version: packageVersion(), stdout, warn: warningTeller(session) };
  const log = taskLogger(session);
  const work = async (ordinal: number): Promise<void> => {
    const task = await admin.groups.run({
      ...settings,
      group,
      ordinal,
      stream,
      from,
      kafka,
      signal,
      log,
      onStatus: statusTeller(session),
      openSink: async ({ config, ...opening }) => {
        // A task's own dead-letter sink overrides the policy of its group.
        const implied = own.deadLetter === undefined ? {} : ({ onRefused: 'dead-letter' } as const);
        const { sink = DEFAULT_GROUP_CONFIG.sink, keyIndex = '', ...chosen } = { ...config, ...implied, ...own };
        const { name, values } = opening.stream;
        const index = keyIndex === '' ? undefined : openKeyIndex(await session.db(), keyIndex, group, opening.stream);
        return openSink(sink, { ...chosen, ...about, ...opening, stream: name, values, index });
      },
    });
    await task.done;
  };
  // A process is supervised as a whole, so the first failure stops all of its tasks.
  await Promise.all(Array.from({ length: workers }, (_, i) => work(i + 1).catch(fail)));
  if (failure !== undefined) {
    throw failure;
  }
}
