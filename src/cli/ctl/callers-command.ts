/** `braid ctl store callers`: which callers use a store, and how much. */
import type { Command } from 'commander';
import { formatBytes } from '../../base/units.ts';
import type { CallerUsage } from '../../client/admin/callers.ts';
import { type App, addCommand } from '../command.ts';
import type { ListShape } from '../output/printer.ts';
import { resolveStore } from './store-name.ts';

const CALLER_SHAPE: ListShape<CallerUsage> = {
  kind: 'CallerList',
  name: ({ name }) => name,
  toObject: (usage) => ({ ...usage }),
  columns: [
    { head: 'caller', cell: ({ name }) => name },
    { head: 'work', cell: ({ workShare }) => `${Math.round(100 * workShare)} %`, align: 'right' },
    { head: 'calls/s', cell: ({ callsPerSecond }) => Math.ceil(callsPerSecond), align: 'right' },
    { head: 'refused/s', cell: ({ refusalsPerSecond }) => Math.ceil(refusalsPerSecond), align: 'right' },
    { head: 'received', cell: (usage) => `${formatBytes(Math.round(usage.receivedBytesPerSecond))}/s`, align: 'right' },
    { head: 'read', cell: (usage) => `${formatBytes(Math.round(usage.readBytesPerSecond))}/s`, align: 'right' },
    { head: 'open', cell: ({ openCalls }) => openCalls, align: 'right' },
    { head: 'waiting', cell: ({ waitingCalls }) => waitingCalls, align: 'right' },
    { head: 'scans', cell: ({ scanStreams }) => scanStreams, align: 'right' },
    { head: 'memory', cell: ({ memoryBytes }) => formatBytes(memoryBytes), align: 'right' },
  ],
};

export function callersCommand(store: Command, app: App): void {
  addCommand<object>(store, app, {
    usage: 'callers <id>',
    isList: true,
    summary: 'List the callers of a store, busiest first',
    details:
      "A caller is a certificate's name with TLS, and otherwise one client. Rates cover about the last ten seconds. WORK is the caller's part of the store's work for all callers, and WAITING counts the calls that wait for their turn or for memory.",
    arguments: { id: 'store id or name' },
    examples: ['braid ctl store callers 1', 'braid ctl store callers 1 -w'],
    isWatchable: true,
    task: ([id]) => `list the callers of store ${id}`,
    run: async (session, [id]) => {
      const storeId = await resolveStore(session, id as string);
      const admin = await session.admin();
      await session.printer.list(CALLER_SHAPE, await admin.callers(storeId, session.limits()));
    },
  });
}
