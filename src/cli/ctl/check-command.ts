/** `braid ctl check` prints PD's findings, and its exit code tells a monitor whether there are any. */
import type { Command } from 'commander';
import { withoutPemText } from '../../base/credentials.ts';
import { formatNumberOf } from '../../base/units.ts';
import type { AdminClient } from '../../client/admin/admin.ts';
import type { CheckReport, Problem, ProcessInfo } from '../../client/admin/admin-wire.ts';
import { CERTIFICATE_NOTICE_MS, certificateProblems } from '../../meta/certificate-expiry.ts';
import { readPem } from '../cert/read-pem.ts';
import { type App, addCommand } from '../command.ts';
import { span, flag } from '../common-options.ts';
import { completeWith } from '../completion.ts';
import { EXIT_DONE, EXIT_NO, type ExitCode } from '../exit-code.ts';
import { UsageError, didYouMean } from '../failure.ts';
import { COMMON_MODES } from '../output/mode.ts';
import type { ListShape } from '../output/printer.ts';
import { amountColumn } from '../output/table.ts';
import type { Session } from '../session.ts';
import { type KeyFormat, formatAge, rangeText } from '../text-form.ts';
import { consistencyShape, differenceText, PROBLEM_SHAPE, rangeObject, timeText } from './shapes.ts';

type Finding = CheckReport['findings'][number];

/** Six times the interval in which regions report by default. */
const STALE_AFTER_DEFAULT_MS = 60_000;

const CLOCK_PROBLEMS: ReadonlySet<string> = new Set(['ClockDiffers', 'ClusterTimeUnknown']);
const TRANSACTION_PROBLEMS: ReadonlySet<string> = new Set(['SafePointStuck', 'OldLock']);

interface CheckFlags {
  readonly staleAfter: number;
  readonly certificateNotice: number;
}

interface Check {
  readonly task: string;
  readonly run: (session: Session, admin: AdminClient, flags: CheckFlags) => Promise<ExitCode>;
}

const CHECKS: ReadonlyMap<string, Check> = new Map([
  ['health', { task: 'check the cluster', run: checkHealth }],
  ['regions', { task: 'check the regions', run: checkRegions }],
  ['consistency', { task: 'check the replicas', run: checkConsistency }],
  ['config', { task: 'compare the configuration', run: checkConfig }],
  ['clocks', { task: 'compare the clocks', run: checkClocks }],
  ['transactions', { task: 'check the transactions', run: checkTransactions }],
  ['production', { task: 'check the setup for production', run: checkProduction }],
]);
const WORDS = [...CHECKS.keys()];

export function checkCommand(ctl: Command, app: App): void {
  const command = addCommand<CheckFlags>(ctl, app, {
    usage: 'check [what]',
    isList: true,
    summary: 'Check the cluster for problems, for use in monitoring',
    details:
      'The exit code is 0 if there are no findings and 5 otherwise. "regions" finds holes in the key space, regions without a leader or a quorum, replicas that are down, corrupt, lagging, missing or surplus, and regions that are frozen by a merge, are too large or have stopped reporting; it lists up to 1000 findings of each kind. "consistency" shows when the replicas of each region were compared, and which ones differ. "config" checks the settings, versions and labels of all stores and PD members, and the numbers of replicas and members. "clocks" shows how far the clock of each process is from cluster time, which determines when entries expire. "transactions" reports a stuck safe point, and a lock older than a minute that the last garbage collection found. "production" lists what the cluster lacks of three PD members, three zones, verified reads, TLS with required roles, a limited user, an archive, monitoring and a rehearsed restore.',
    arguments: { what: 'health (default), regions, consistency, config, clocks, transactions or production' },
    examples: [
      'braid ctl check',
      'braid ctl check regions -o json',
      'braid ctl check production',
      'braid ctl check -q',
    ],
    modes: COMMON_MODES,
    isWatchable: true,
    options: [
      flag('--stale-after <duration>', 'for "regions": report a leader that has sent no heartbeat for this long')
        .default(STALE_AFTER_DEFAULT_MS, formatAge(STALE_AFTER_DEFAULT_MS))
        .argParser(span),
      flag('--certificate-notice <duration>', 'report certificates that expire within this time')
        .default(CERTIFICATE_NOTICE_MS, formatAge(CERTIFICATE_NOTICE_MS))
        .argParser(span),
    ],
    task: ([what = 'health']) => CHECKS.get(what)?.task ?? 'check the cluster',
    run: async (session, [what = 'health'], options) => {
      const check = CHECKS.get(what);
      if (check === undefined) {
        const hint = didYouMean(what, WORDS) ?? `choose one of ${WORDS.join(', ')}`;
        throw new UsageError(`${JSON.stringify(what)} is not a known check`, hint);
      }
      return check.run(session, await session.admin(), options);
    },
  });
  completeWith(command, WORDS);
}

async function askPd(session: Session, admin: AdminClient, name: string, flags: CheckFlags): Promise<CheckReport> {
  const request = { check: name, staleAfterMs: flags.staleAfter, certificateNoticeMs: flags.certificateNotice };
  const report = await admin.check(request, session.limits());
  // A PD that ignores the request answers with its problems, which are the core of the check of health.
  if (report.examined === undefined && name !== 'health') {
    throw new UsageError('PD runs a version that does not make this check', 'upgrade the PD members first');
  }
  return report;
}

async function checkHealth(session: Session, admin: AdminClient, flags: CheckFlags): Promise<ExitCode> {
  const { bootstrapped, problems: reported, warnings, suggestions } = await askPd(session, admin, 'health', flags);
  const problems = [...reported, ...(await ownCertificateProblems(session, flags.certificateNotice))];
  const isHealthy = problems.length === 0;
  await session.printer.list(PROBLEM_SHAPE, problems, {
    healthy: isHealthy,
    bootstrapped,
    ...(suggestions.length > 0 && { suggestions }),
    ...(warnings && { warnings }),
  });
  for (const { code, message, hint } of warnings ?? []) {
    await session.printer.note(`warning ${code}: ${message}; ${hint}`);
  }
  for (const suggestion of suggestions) {
    await session.printer.note(`suggestion: ${suggestion}`);
  }
  return isHealthy ? EXIT_DONE : EXIT_NO;
}

/** The connection has already loaded the file, so it holds a valid certificate. */
async function ownCertificateProblems(session: Session, noticeMs: number): Promise<Problem[]> {
  const path = (await session.target()).tls?.cert;
  if (path === undefined) {
    return [];
  }
  const { validTo } = new (process.getBuiltinModule('node:crypto').X509Certificate)(readPem(path));
  const owner = { subject: `this client (${withoutPemText(path)})`, certificateExpiryUnixMs: Date.parse(validTo) };
  const found = certificateProblems([owner], Date.now(), noticeMs);
  return found.map((problem) => ({ ...problem, storeId: undefined, regionId: undefined }));
}

const CLOCK_SHAPE: ListShape<ProcessInfo> = {
  kind: 'ClockList',
  columns: [
    { head: 'process', cell: ({ name }) => name },
    amountColumn('difference', (info) => info.clockDifferenceMs, differenceText),
    { head: 'level', cell: ({ featureLevel }) => featureLevel ?? '?', align: 'right' },
  ],
  toObject: (info) => ({ ...info }),
  name: ({ name }) => name,
};

/** Every clock, and the findings about them that are part of the cluster's health. */
async function checkClocks(session: Session, admin: AdminClient): Promise<ExitCode> {
  const { processes, problems } = await admin.status(session.limits());
  const clocks = processes?.list ?? [];
  const found = problems.filter(({ code }) => CLOCK_PROBLEMS.has(code));
  await session.printer.list(CLOCK_SHAPE, clocks, {
    healthy: found.length === 0,
    clusterTime: timeText(processes?.clusterUnixMs) ?? null,
    problems: found,
  });
  for (const { message, hint } of found) {
    await session.printer.note(`${message}: ${hint}`);
  }
  if (found.length === 0) {
    await session.printer.note(`${clocks.length} clocks agree`);
  }
  return found.length === 0 ? EXIT_DONE : EXIT_NO;
}

async function checkTransactions(session: Session, admin: AdminClient): Promise<ExitCode> {
  const { problems } = await admin.status(session.limits());
  const found = problems.filter(({ code }) => TRANSACTION_PROBLEMS.has(code));
  await session.printer.list(PROBLEM_SHAPE, found, { healthy: found.length === 0 });
  return found.length === 0 ? EXIT_DONE : EXIT_NO;
}

async function checkConsistency(session: Session, admin: AdminClient): Promise<ExitCode> {
  const { regions } = await admin.regions(session.limits());
  const damaged = regions.filter((region) => region.damagedPeerIds.length > 0);
  const waiting = regions.filter((region) => region.consistency === undefined);
  await session.printer.list(consistencyShape(session.options.keyFormat), regions, {
    damagedRegions: damaged.length,
    notComparedYet: waiting.length,
  });
  await session.printer.note(
    damaged.length > 0
      ? `${damaged.length} regions have replicas that differ and do not serve requests; run "braid ctl check" for next steps`
      : `no replica is known to differ; ${waiting.length} of ${regions.length} regions have not been compared yet`,
  );
  return damaged.length > 0 ? EXIT_NO : EXIT_DONE;
}

const regionFindingShape = (format: KeyFormat): ListShape<Finding> => ({
  kind: 'RegionFindingList',
  columns: [
    { head: 'code', cell: (finding) => finding.code },
    { head: 'region', cell: (finding) => finding.regionId ?? '', align: 'right' },
    { head: 'store', cell: (finding) => finding.storeId ?? '', align: 'right' },
    { head: 'range', cell: ({ range }) => (range ? rangeText(range, format) : '') },
    { head: 'problem', cell: (finding) => finding.message },
    { head: 'next step', cell: (finding) => finding.hint },
  ],
  toObject: ({ code, message, hint, range, regionId = null, storeId = null }) => {
    return { code, message, hint, regionId, storeId, ...(range && rangeObject(range, format)) };
  },
  name: (finding) => String(finding.regionId ?? '-'),
});

const CONFIG_FINDING_SHAPE: ListShape<Finding> = {
  kind: 'ConfigFindingList',
  columns: [
    { head: 'code', cell: (finding) => finding.code },
    { head: 'where', cell: (finding) => finding.subject ?? '' },
    { head: 'problem', cell: (finding) => finding.message },
    { head: 'next step', cell: (finding) => finding.hint },
    { head: 'setting', cell: (finding) => finding.setting ?? '', isWide: true },
  ],
  toObject: ({ code, subject, setting = null, message, hint }) => ({ code, subject, setting, message, hint }),
  name: (finding) => finding.subject ?? '',
};

async function checkRegions(session: Session, admin: AdminClient, flags: CheckFlags): Promise<ExitCode> {
  const { findings, examined: regions } = await askPd(session, admin, 'regions', flags);
  const healthy = findings.length === 0;
  await session.printer.list(regionFindingShape(session.options.keyFormat), findings, { healthy, regions });
  return conclude(session, findings, `all ${regions} regions are healthy`, '');
}

async function checkConfig(session: Session, admin: AdminClient, flags: CheckFlags): Promise<ExitCode> {
  const { findings, examined: processes } = await askPd(session, admin, 'config', flags);
  await session.printer.list(CONFIG_FINDING_SHAPE, findings, { healthy: findings.length === 0, processes });
  return conclude(session, findings, `${processes} processes agree`, ` in ${processes} processes`);
}

async function checkProduction(session: Session, admin: AdminClient, flags: CheckFlags): Promise<ExitCode> {
  const { findings } = await askPd(session, admin, 'production', flags);
  const shape = { ...CONFIG_FINDING_SHAPE, kind: 'ProductionFindingList' };
  await session.printer.list(shape, findings, { healthy: findings.length === 0 });
  const steps = '; docs/operating/production.md has the full steps';
  return conclude(session, findings, 'the cluster is set up for production', steps);
}

async function conclude(
  session: Session,
  { length }: readonly Finding[],
  sound: string,
  remark: string,
): Promise<ExitCode> {
  await session.printer.note(length === 0 ? sound : formatNumberOf(length, 'finding') + remark);
  return length === 0 ? EXIT_DONE : EXIT_NO;
}
