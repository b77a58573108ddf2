/** `braid version`. */
import type { Command } from 'commander';
import { type App, addCommand } from './command.ts';
import { COMMON_MODES } from './output/mode.ts';
import { packageVersion } from './package-version.ts';

export function registerVersionCommand(program: Command, app: App): void {
  addCommand<object>(program, app, {
    usage: 'version',
    summary: 'Print the version of braid',
    examples: ['braid version', 'braid version -o json'],
    modes: COMMON_MODES,
    task: () => 'print the version',
    run: async (session) => {
      const version = packageVersion();
      const { node } = process.versions;
      await session.printer.single({
        document: { kind: 'Version', version, node, platform: `${process.platform}-${process.arch}` },
        fields: [
          { name: 'braid', value: version },
          { name: 'node', value: node },
          { name: 'platform', value: `${process.platform}-${process.arch}` },
        ],
      });
    },
  });
}
