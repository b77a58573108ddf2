/** `braid ctl region pause|resume`: regions that the placement service is to leave alone. */
import type { Command, Option } from 'commander';
import { type App, addCommand } from '../command.ts';
import { span, type ExpectEpochFlag, expectEpochFlag, flag, reasonFlag } from '../common-options.ts';
import { parseId } from '../text-form.ts';
import { showRegion } from './shapes.ts';

interface PauseFlags extends ExpectEpochFlag {
  readonly for?: number;
  readonly reason?: string;
}

export const resumeAfterFlag = (): Option =>
  flag(
    '--for <time>',
    'resume automatically after this time; by default never for a region, and after 30m for a store',
  ).argParser(span);

export function regionPauseCommands(region: Command, app: App): void {
  addCommand<PauseFlags>(region, app, {
    usage: 'pause <id>',
    summary: 'Pause scheduling for a region: no moves, splits or merges',
    details:
      'The region keeps serving requests. Its running operators are canceled, and new ones are refused with RegionPaused, except to leave a joint state. The pause applies to the keys of the region, so it also covers the halves of a later split. It persists across restarts.',
    arguments: { id: 'region id' },
    examples: ['braid ctl region pause 2 --reason "disk check" --for 10m', 'braid ctl region list --filter paused'],
    options: [
      resumeAfterFlag(),
      flag('--reason <text>', 'reason for the pause; recorded in the audit log and shown with every refusal'),
      expectEpochFlag(),
    ],
    task: ([id]) => `pause region ${id}`,
    run: async (session, [text], options) => {
      const id = parseId(text as string, 'region');
      const admin = await session.admin();
      const { stoppedOperatorIds, goingOperatorIds } = await admin.pauseRegion(id, {
        ...session.limits(),
        reason: options.reason,
        forMs: options.for,
        expectEpoch: options.expectVersion,
      });
      for (const operator of stoppedOperatorIds) {
        await session.printer.note(`operator ${operator} was stopped`);
      }
      for (const operator of goingOperatorIds) {
        await session.printer.note(
          `operator ${operator} continues: its merge was already sent and will finish automatically`,
        );
      }
      await showRegion(session, id);
    },
  });
  addCommand<ExpectEpochFlag>(region, app, {
    usage: 'resume <id>',
    summary: 'Resume scheduling for a region',
    details: 'Ends the pause for all keys of the region. Adjacent regions are not affected.',
    arguments: { id: 'region id' },
    examples: ['braid ctl region resume 2', 'braid ctl region resume 2 -o json'],
    options: [reasonFlag(), expectEpochFlag()],
    task: ([id]) => `resume region ${id}`,
    run: async (session, [text], options) => {
      const id = parseId(text as string, 'region');
      const admin = await session.admin();
      if (!(await admin.resumeRegion(id, { ...session.limits(), expectEpoch: options.expectVersion })).changed) {
        await session.printer.note('nothing to do: it is not paused');
      }
      await showRegion(session, id);
    },
  });
}
