/** `braid group create` and `set`: the sink and the settings that all tasks of a group get. */
import type { Command } from 'commander';
import { type App, addCommand } from '../command.ts';
import { choice, flag, reasonFlag, words } from '../common-options.ts';
import { UsageError } from '../failure.ts';
import { COMMON_MODES } from '../output/mode.ts';
import { GROUP_NAMES, settingFlag, settingsOf, wordOf } from './config-flags.ts';
import { type OriginFlags, originFlags } from './run-command.ts';
import { definitionOf } from './shapes.ts';

export function createCommand(group: Command, app: App): void {
  addCommand<OriginFlags>(group, app, {
    usage: 'create <name>',
    summary: 'Create a group, with the sink and settings for all of its tasks',
    details:
      'The group receives every change from now on, even before its first "group run". The command is idempotent. Anyone with read access to the cluster can see the sink, so pass a sink that contains a secret to "group run" instead.',
    arguments: { name: 'name of the group' },
    examples: [
      'braid group create orders --sink jsonl:./out',
      'braid group create search --stream orders --from initial --load bytes --tasks-min 2',
    ],
    modes: COMMON_MODES,
    options: [...originFlags(), ...GROUP_NAMES.map(settingFlag), reasonFlag()],
    task: ([name]) => `create group ${name}`,
    run: async (session, [name = ''], flags) => {
      const { stream, from, kafka } = flags;
      const { groups } = await session.admin();
      await session.printer.single(
        definitionOf(await groups.create(name, { ...settingsOf(flags), stream, from, kafka, ...session.limits() })),
      );
    },
  });
}

export function setCommand(group: Command, app: App): void {
  addCommand<{ readonly unset?: readonly string[] }>(group, app, {
    usage: 'set <name>',
    summary: 'Change the sink or the settings of a group',
    details: 'Other settings keep their values. A task reads the settings when it starts.',
    arguments: { name: 'name of the group' },
    examples: ['braid group set orders --on-expired backfill', 'braid group set orders --unset load,tasks-min'],
    modes: COMMON_MODES,
    options: [
      ...GROUP_NAMES.map(settingFlag),
      flag('--unset <names>', 'settings to reset to their defaults, separated by commas').argParser(
        (text, before: readonly string[] | undefined) => [
          ...(before ?? []),
          ...words(text).map(choice(GROUP_NAMES.map(wordOf))),
        ],
      ),
      reasonFlag(),
    ],
    task: ([name]) => `change group ${name}`,
    run: async (session, [name = ''], flags) => {
      const unset = GROUP_NAMES.filter((setting) => flags.unset?.includes(wordOf(setting)));
      const change = { ...settingsOf(flags), ...Object.fromEntries(unset.map((setting) => [setting, null])) };
      if (Object.keys(change).length === 0) {
        throw new UsageError('no setting was given', 'see "braid group set --help"');
      }
      const changed = await (await session.admin()).groups.set(name, change, session.limits());
      await session.printer.single(definitionOf(changed));
      if (changed.members.length > 0) {
        await session.printer.note('Running tasks keep their sink and settings until they are restarted.');
      }
    },
  });
}
