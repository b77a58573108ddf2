/** `braid backup verify`: shows what a backup contains, and which of its files are corrupt. */
import type { Command } from 'commander';
import { verifyBackup } from '../../backup/verify.ts';
import { type App, addCommand } from '../command.ts';
import { EXIT_DONE, EXIT_NO, type ExitCode } from '../exit-code.ts';
import { COMMON_MODES } from '../output/mode.ts';
import { sectionIfAny } from '../output/printer.ts';
import type { Session } from '../session.ts';
import { contentSingle } from './content.ts';
import { type LocationFlags, locationFlags, sourceOf } from './location-flags.ts';
import { reporting } from './report.ts';

export function registerVerifyCommand(backup: Command, app: App): void {
  addCommand<LocationFlags>(backup, app, {
    usage: 'verify <dir>',
    summary: 'Verify a backup and show its contents or its corrupt files',
    details: 'This command does not need a cluster. The exit code is 5 if anything is corrupt or missing.',
    arguments: { dir: 'directory, tar file or s3://BUCKET/PATH of a backup, or - for stdin' },
    examples: ['braid backup verify backups/monday', 'braid backup verify monday.tar'],
    modes: COMMON_MODES,
    options: locationFlags(),
    task: ([dir]) => `verify ${dir === '-' ? 'the backup from stdin' : dir}`,
    run: (session, [dir], flags) => verify(session, dir as string, flags),
  });
}

async function verify(session: Session, dir: string, flags: LocationFlags): Promise<ExitCode> {
  const source = await sourceOf(session, dir, flags);
  const { manifest, problems: damage } = await reporting(session, dir, (reported) => verifyBackup(source, reported));
  await session.printer.single(
    contentSingle(manifest, session.options.keyFormat, {
      document: { kind: 'Backup', sound: damage.length === 0, damage },
      fields: [{ name: 'verified', value: damage.length === 0 ? 'the backup is intact' : 'corrupt' }],
      sections: [sectionIfAny('Damage', [{ head: 'what', cell: (what: string) => what }], damage)],
    }),
  );
  return damage.length === 0 ? EXIT_DONE : EXIT_NO;
}
