/** `braid ctl maintenance log`: what people did to the cluster, kept over restarts and changes of the placement lead. */
import type { Command } from 'commander';
import type { AdminClient } from '../../../client/admin/admin.ts';
import type { AuditEntry, AuditPage } from '../../../client/admin/admin-wire.ts';
import { type App, addCommand } from '../../command.ts';
import { flag, nonNegative, positive } from '../../common-options.ts';
import { EXIT_DONE, EXIT_PARTLY } from '../../exit-code.ts';
import type { Session } from '../../session.ts';
import { moment } from '../moment.ts';
import { AUDIT_SHAPE } from '../shapes.ts';
import { resolveStore } from '../store-name.ts';

const LIMIT_DEFAULT = 50;
/** Answers read for one list; more than the service keeps. */
const PAGES_MAX = 64;

interface LogFlags {
  readonly since?: number;
  readonly after?: number;
  readonly region?: number;
  readonly store?: string;
  readonly limit?: number;
}

export function logCommand(maintenance: Command, app: App): void {
  addCommand<LogFlags>(maintenance, app, {
    usage: 'log',
    summary: 'Show the audit log of administrative changes and removals: who, when, what and why',
    details:
      'PD stores each entry atomically with its change, so the log survives restarts and leader changes. It keeps the latest 10000 entries, up to 2 MiB.',
    examples: [
      'braid ctl maintenance log --since 24h',
      'braid ctl maintenance log --where by=ada --where type=store-state -o json',
    ],
    isList: true,
    options: [
      flag(
        '--since <moment>',
        'only entries since this time: a duration ago such as 10m, or a time in ISO 8601',
      ).argParser(moment),
      flag('--after <sequence>', 'only entries with a greater sequence number').argParser(nonNegative),
      flag('--region <id>', 'only entries about this region').argParser(positive),
      flag('--store <store>', 'only entries about this store (id or name)'),
      flag(
        '--limit <count>',
        `show only the latest entries (default: ${LIMIT_DEFAULT}, or all with --after)`,
      ).argParser(positive),
    ],
    task: () => 'list the audit log',
    run: async (session, _, options) => {
      const { entries, oldestSequence } = await allAudit(session, await session.admin(), options.after ?? 0);
      const { since = 0, region, after, limit = after === undefined ? LIMIT_DEFAULT : Infinity } = options;
      const store = options.store === undefined ? undefined : await resolveStore(session, options.store);
      const found = session.printer
        .chosen(
          AUDIT_SHAPE,
          entries.filter(
            ({ unixMs, regionId, storeId }) =>
              unixMs >= since && (region ?? regionId) === regionId && (store ?? storeId) === storeId,
          ),
          false,
        )
        .slice(-limit);
      await session.printer.list(AUDIT_SHAPE, found, { oldestSequence });
      if (after !== undefined && oldestSequence > after + 1) {
        await session.io.stderr.write(
          `the entries ${after + 1} to ${oldestSequence - 1} are missing, because PD has discarded them\nnext: copy the log more often\n`,
        );
        return EXIT_PARTLY;
      }
      return EXIT_DONE;
    },
  });
}

/** All entries behind a number; one answer holds only so many. */
export async function allAudit(session: Session, admin: AdminClient, after: number): Promise<AuditPage> {
  let all = await admin.audit({ ...session.limits(), afterSequence: after });
  const entries: AuditEntry[] = [...all.entries];
  for (let pages = 1; pages < PAGES_MAX; pages++) {
    const last = entries.at(-1)?.sequence ?? all.lastSequence;
    if (last >= all.lastSequence) {
      break;
    }
    all = await admin.audit({ ...session.limits(), afterSequence: last });
    entries.push(...all.entries);
  }
  return { ...all, entries };
}
