/**
 * Commands of the first level. The code of a group is loaded when one of its commands is
 * typed; the others only have their place in the help.
 */
import type { Command } from 'commander';
import type { App } from './command.ts';
import { addOutline, builtOutline } from './outline.ts';

/** Adds commands to the program. */
export type RegisterCommands = (program: Command, app: App) => void;

interface Listed {
  /** As the help shows it: name, `[options]` if it has any, arguments. */
  readonly usage: string;
  readonly summary: string;
}

export interface CommandGroup {
  readonly commands: readonly Listed[];

  readonly load: () => Promise<RegisterCommands>;
}

export const COMMAND_GROUPS: readonly CommandGroup[] = [
  {
    commands: [
      { usage: 'get [options] <key>', summary: 'Print the value of a key' },
      { usage: 'put [options] <key> <value>', summary: 'Store a value under a key' },
      { usage: 'del [options] [key]', summary: 'Delete a key or a range of keys' },
      {
        usage: 'cas [options] <key> <new>',
        summary: 'Replace a value if it matches the expected one (compare-and-swap)',
      },
      { usage: 'txn [options] [file]', summary: 'Check conditions and apply writes to any keys atomically' },
      { usage: 'scan [options] [start] [end]', summary: 'Print the entries of a range in key order' },
      { usage: 'count [options] [start] [end]', summary: 'Count the keys and bytes of a range' },
      { usage: 'watch [options] [prefix]', summary: 'Print changes as they happen' },
      { usage: 'ttl [options] <key>', summary: 'Print the remaining time to live of a key' },
      { usage: 'touch [options] <key>', summary: 'Set the time to live of a key without changing its value' },
      { usage: 'incr [options] <key> [amount]', summary: 'Add to a counter atomically and print its new value' },
      { usage: 'lock [options] <name> <command...>', summary: 'Run a command while holding a lock' },
    ],
    load: async () => (await import('./kv/commands.ts')).registerKvCommands,
  },
  {
    commands: [{ usage: 'table', summary: 'List, query, import, export and check tables with indexes' }],
    load: async () => (await import('./table/commands.ts')).registerTableCommands,
  },
  {
    commands: [{ usage: 'stream', summary: 'Manage streams, which retain the changes of a range for later reading' }],
    load: async () => (await import('./stream/commands.ts')).registerStreamCommands,
  },
  {
    commands: [{ usage: 'group', summary: 'Consume a stream with a group of tasks that share its partitions' }],
    load: async () => (await import('./group/commands.ts')).registerGroupCommands,
  },
  {
    commands: [
      {
        usage: 'import [options] <file>',
        summary: 'Import the rows of a CSV, TSV or JSON file, or of a dump',
      },
    ],
    load: async () => (await import('./import/command.ts')).registerImportCommand,
  },
  {
    commands: [
      {
        usage: 'backup [options] <dir>',
        summary: 'Back up the entries, documents, settings and task groups of a running cluster',
      },
      { usage: 'restore [options] <dir>', summary: 'Restore a backup, or an archive to a point in time' },
    ],
    load: async () => (await import('./backup/index.ts')).registerBackupCommands,
  },
  {
    commands: [
      { usage: 'archive', summary: 'Back up a cluster continuously, so that it can be restored to a point in time' },
    ],
    load: async () => (await import('./archive/index.ts')).registerArchiveCommands,
  },
  {
    commands: [{ usage: 'ctl', summary: 'Inspect and administer the cluster: stores, regions, operators' }],
    load: async () => (await import('./ctl/commands.ts')).registerCtlCommands,
  },
  {
    commands: [{ usage: 'bench', summary: 'Benchmark a cluster' }],
    load: async () => (await import('./bench/command.ts')).registerBenchCommands,
  },
  {
    commands: [
      { usage: 'dev [options]', summary: 'Run a local cluster for development' },
      { usage: 'server [options]', summary: 'Run one store of a cluster' },
      { usage: 'pd [options]', summary: 'Run or recover a member of PD (the placement driver)' },
      { usage: 'config', summary: 'Print or check configuration files' },
    ],
    load: async () => (await import('./run/index.ts')).registerRunCommands,
  },
  {
    commands: [
      {
        usage: 'offline',
        summary: 'Inspect, verify, dump, load or recover the data directory of a stopped store',
      },
    ],
    load: async () => (await import('./offline/index.ts')).registerOfflineCommands,
  },
  {
    commands: [{ usage: 'cert', summary: 'Create certificates signed by a private CA' }],
    load: async () => (await import('./cert/command.ts')).registerCertCommands,
  },
  {
    commands: [{ usage: 'version [options]', summary: 'Print the version of braid' }],
    load: async () => (await import('./version-command.ts')).registerVersionCommand,
  },
];

const COMPLETE = '__complete';
const nameOf = ({ usage }: Listed): string => usage.split(' ', 1)[0] as string;

/** The commands that a command line needs, and the others by name alone. @param args common flags behind the command */
export async function commandsFor(args: readonly string[]): Promise<readonly RegisterCommands[]> {
  const names = new Set(COMMAND_GROUPS.flatMap(({ commands }) => commands.map(nameOf)));
  const name = args.find((word) => names.has(word));
  const found: RegisterCommands[] = [];
  // Only behind the first word, which is completed from the list.
  const outline = args[0] === COMPLETE && name !== undefined && args.at(-1) !== name ? builtOutline(name) : undefined;
  if (outline === undefined) {
    for (const group of COMMAND_GROUPS) {
      found.push(group.commands.some((listed) => nameOf(listed) === name) ? await group.load() : listOnly(group));
    }
  } else {
    found.push((program) => addOutline(program, outline));
  }
  if (args[0] === COMPLETE) {
    found.push((await import('./completion.ts')).registerComplete);
  }
  return found;
}

const listOnly =
  ({ commands }: CommandGroup): RegisterCommands =>
  (program) => {
    for (const { usage, summary } of commands) {
      const command = program.command(usage.replace(' [options]', '')).summary(summary);
      if (usage.includes('[options]')) {
        command.option('-h, --help');
      }
    }
  };
