/** `braid ctl check`: what is not as it should be, for monitors: the exit code tells. */
import type { Command } from 'commander';
import { portionsOf } from '../../base/portions.ts';
import { formatNumberOf } from '../../base/units.ts';
import type { AdminClient } from '../../client/admin/admin.ts';
import type { PlacementMember, Problem, ProcessInfo, StoreInfo } from '../../client/admin/admin-wire.ts';
import { ServerRefusedError, briefOf } from '../../client/core/errors.ts';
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
import {
  CERTIFICATE_NOTICE_MS,
  type CertificateOwner,
  certificateProblems,
  expiryOfFile,
} from './certificate-problems.ts';
import {
  type ConfigFinding,
  type RegionFinding,
  type Told,
  configFindings,
  numberOf,
  mergeSuggestion,
  regionFindings,
} from './check-findings.ts';
import { allAudit } from './maintenance/log-command.ts';
import { type ProductionFinding, productionFindings } from './production-findings.ts';
import { consistencyShape, differenceText, PROBLEM_SHAPE, rangeObject, timeText } from './shapes.ts';
import { checkTransactions } from './txn-commands.ts';
import { expiryOf, userOf } from './user-changes.ts';
import { withoutPemText } from '../../base/credentials.ts';

/** Six times the interval in which regions report by default. */
const STALE_AFTER_DEFAULT_MS = 60_000;
/** Processes asked at a time. */
const ASKED_AT_ONCE = 16;
/** One process that does not answer must not use up the deadline of the command. */
const ANSWER_LIMIT_MS = 3_000;

const CLOCK_PROBLEMS: ReadonlySet<string> = new Set(['ClockDiffers', 'ClusterTimeUnknown']);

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
      'The exit code is 0 if there are no findings and 5 otherwise. "regions" finds holes in the key space, regions without a leader, replicas that are down, lagging, missing or surplus, and regions that are too large or have stopped reporting. "consistency" shows when the replicas of each region were compared, and which ones differ. "config" checks the settings, versions and labels of all stores and PD members, and the numbers of replicas and members. "clocks" shows how far the clock of each process is from cluster time, which determines when entries expire. "transactions" searches all regions for locks that are older than a minute, and reports a stuck safe point. "production" lists what the cluster lacks of three PD members, three zones, verified reads, TLS with required roles, a limited user, an archive, monitoring and a rehearsed restore.',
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

async function checkHealth(session: Session, admin: AdminClient, flags: CheckFlags): Promise<ExitCode> {
  const { bootstrapped, problems: reported, warnings } = await admin.status(session.limits());
  const told = await askReachable(session, admin);
  const owners = await certificateOwners(session, told);
  const problems = [
    ...reported,
    ...certificateProblems(owners, Date.now(), flags.certificateNotice),
    ...told.flatMap(failpointProblems),
  ];
  const isHealthy = bootstrapped && problems.length === 0;
  const suggestion = bootstrapped ? await suggestMerging(session, admin) : undefined;
  await session.printer.list(PROBLEM_SHAPE, problems, {
    healthy: isHealthy,
    bootstrapped,
    ...(suggestion === undefined ? {} : { suggestions: [suggestion] }),
    ...(warnings && { warnings }),
  });
  for (const { code, message, hint } of warnings ?? []) {
    await session.printer.note(`warning ${code}: ${message}; ${hint}`);
  }
  if (suggestion !== undefined) {
    await session.printer.note(`suggestion: ${suggestion}`);
  }
  if (!bootstrapped) {
    await session.printer.note('the cluster is not bootstrapped: no store has joined yet');
  }
  return isHealthy ? EXIT_DONE : EXIT_NO;
}

/** The regions are listed only if automatic merging is off and does not resume automatically. */
async function suggestMerging(session: Session, admin: AdminClient): Promise<string | undefined> {
  const checker = (await admin.schedulers.list(session.limits())).find(({ name }) => name === 'merge-checker');
  const maxBytes = checker?.parameters.find(({ name }) => name === 'max-merge-region-size')?.value;
  return checker?.state !== 'off' || checker.offUntilUnixMs !== undefined || maxBytes === undefined
    ? undefined
    : mergeSuggestion((await admin.regions(session.limits())).regions, maxBytes);
}

/** Stores and members that are down are reported as such, and waiting for them would only delay the check. */
async function askReachable(session: Session, admin: AdminClient): Promise<readonly Told[]> {
  const [stores, members] = await Promise.all([
    admin.stores(session.limits()),
    admin.placementMembers(session.limits()),
  ]);
  return askAll(
    session,
    admin,
    stores.filter(({ state }) => state !== 'down' && state !== 'disconnected'),
    members.filter(({ isAnswering }) => isAnswering),
  );
}

function failpointProblems({ subject, settings }: Told): Problem[] {
  const message = `${subject} injects faults, because BRAID_FAILPOINTS is set`;
  const hint = 'restart it without that variable';
  return settings?.hasFailpoints
    ? [{ code: 'FailpointsSet', message, hint, storeId: undefined, regionId: undefined }]
    : [];
}

async function certificateOwners(session: Session, told: readonly Told[]): Promise<readonly CertificateOwner[]> {
  const { tls } = await session.target();
  if (tls === undefined) {
    return [];
  }
  const own =
    tls.cert === undefined
      ? []
      : [{ subject: `this client (${withoutPemText(tls.cert)})`, certificateExpiryUnixMs: expiryOfFile(tls.cert) }];
  return [...told.map(({ subject, settings }) => ({ subject, ...settings })), ...own, ...(await userOwners(session))];
}

async function userOwners(session: Session): Promise<readonly CertificateOwner[]> {
  const { documents } = await (await session.admin()).documents.list(session.limits());
  return documents
    .filter(({ kind }) => kind === 'User')
    .map((document) => ({
      subject: `the user ${document.metadata.name}`,
      certificateExpiryUnixMs: expiryOf(document),
      hint: userOf(document).acceptByName
        ? 'check that its issuer renews it, and that the application connects with the new one'
        : `issue a new one: braid ctl user rotate ${document.metadata.name}`,
    }));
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
  if (processes === undefined) {
    throw new UsageError(
      'PD runs a version that does not compare clocks',
      'upgrade the PD members first, then the stores',
    );
  }
  const found = problems.filter(({ code }) => CLOCK_PROBLEMS.has(code));
  await session.printer.list(CLOCK_SHAPE, processes.list, {
    healthy: found.length === 0,
    clusterTime: timeText(processes.clusterUnixMs) ?? null,
    problems: found,
  });
  for (const { message, hint } of found) {
    await session.printer.note(`${message}: ${hint}`);
  }
  if (found.length === 0) {
    await session.printer.note(`${processes.list.length} clocks agree`);
  }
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

// -------------------------------------------------------------------------------------------------------- regions

const regionFindingShape = (format: KeyFormat): ListShape<RegionFinding> => ({
  kind: 'RegionFindingList',
  columns: [
    { head: 'code', cell: (finding) => finding.code },
    { head: 'region', cell: (finding) => finding.regionId ?? '', align: 'right' },
    { head: 'store', cell: (finding) => finding.storeId ?? '', align: 'right' },
    { head: 'range', cell: (finding) => rangeText(finding.range, format) },
    { head: 'problem', cell: (finding) => finding.message },
    { head: 'next step', cell: (finding) => finding.hint },
  ],
  toObject: ({ range, regionId, storeId, ...rest }) => ({
    ...rest,
    regionId: regionId ?? null,
    storeId: storeId ?? null,
    ...rangeObject(range, format),
  }),
  name: (finding) => String(finding.regionId ?? '-'),
});

async function checkRegions(session: Session, admin: AdminClient, flags: CheckFlags): Promise<ExitCode> {
  const [{ regions, holes }, under, over, regionMaxSizeBytes] = await Promise.all([
    admin.regions(session.limits()),
    admin.regions({ ...session.limits(), filter: 'under-replicated' }),
    admin.regions({ ...session.limits(), filter: 'over-replicated' }),
    splitSizeOf(session, admin),
  ]);
  const idsOf = (list: typeof under): ReadonlySet<number> => new Set(list.regions.map(({ id }) => id));
  const findings = regionFindings({
    regions,
    holes,
    underReplicated: idsOf(under),
    overReplicated: idsOf(over),
    regionMaxSizeBytes,
    staleAfterMs: flags.staleAfter,
  });
  await session.printer.list(regionFindingShape(session.options.keyFormat), findings, {
    healthy: findings.length === 0,
    regions: regions.length,
  });
  if (regionMaxSizeBytes === undefined) {
    await session.printer.note('region sizes were not checked, because PD did not report its settings');
  }
  await session.printer.note(
    findings.length === 0 ? `all ${regions.length} regions are healthy` : formatNumberOf(findings.length, 'finding'),
  );
  return findings.length === 0 ? EXIT_DONE : EXIT_NO;
}

const splitSizeOf = async (session: Session, admin: AdminClient): Promise<number | undefined> =>
  admin.leader === undefined
    ? undefined
    : numberOf(await ask(session, admin, 'leader', admin.leader), 'placement.region-max-size');

// -------------------------------------------------------------------------------------------------- configuration

const CONFIG_FINDING_SHAPE: ListShape<ConfigFinding | ProductionFinding> = {
  kind: 'ConfigFindingList',
  columns: [
    { head: 'code', cell: (finding) => finding.code },
    { head: 'where', cell: (finding) => finding.subject },
    { head: 'problem', cell: (finding) => finding.message },
    { head: 'next step', cell: (finding) => finding.hint },
    { head: 'setting', cell: (finding) => finding.setting ?? '', isWide: true },
  ],
  toObject: (finding) => ({ ...finding, setting: finding.setting ?? null }),
  name: (finding) => finding.subject,
};

async function ask(session: Session, admin: AdminClient, subject: string, address: string): Promise<Told> {
  const { timeoutMs, signal } = session.limits();
  try {
    const settings = await admin.settings(address, { timeoutMs: Math.min(timeoutMs, ANSWER_LIMIT_MS), signal });
    return { subject, settings, failure: undefined };
  } catch (cause) {
    if (signal.aborted) {
      throw cause;
    }
    return { subject, settings: undefined, failure: briefOf(cause) };
  }
}

/** A process that cannot be asked is a finding, not an error. */
async function askAll(
  session: Session,
  admin: AdminClient,
  stores: readonly StoreInfo[],
  members: readonly PlacementMember[],
): Promise<readonly Told[]> {
  const asked = [
    ...members.map(({ name, clientUrls }) => ({ subject: `member ${name}`, address: clientUrls[0] ?? '' })),
    ...stores
      .filter(({ state }) => state !== 'removed')
      .map(({ id, address }) => ({ subject: `store ${id}`, address })),
  ];
  const told: Told[] = [];
  for (const some of portionsOf(asked, () => 1, ASKED_AT_ONCE)) {
    told.push(...(await Promise.all(some.map(({ subject, address }) => ask(session, admin, subject, address)))));
  }
  return told;
}

/** What administrators set while the service runs; nothing on a service that does not know of it. */
async function runTimeSettings(session: Session, admin: AdminClient): Promise<Readonly<Record<string, unknown>>> {
  try {
    const { documents } = await admin.documents.list({ ...session.limits(), kind: 'Config' });
    return documents[0]?.spec ?? {};
  } catch (cause) {
    if (cause instanceof ServerRefusedError) {
      return {};
    }
    throw cause;
  }
}

async function checkConfig(session: Session, admin: AdminClient): Promise<ExitCode> {
  const [{ maxReplicas }, members, stores, runTime] = await Promise.all([
    admin.status(session.limits()),
    admin.placementMembers(session.limits()),
    admin.stores(session.limits()),
    runTimeSettings(session, admin),
  ]);
  const told = await askAll(session, admin, stores, members);
  const findings = configFindings({ stores, members, maxReplicas, told, runTime });
  const healthy = findings.length === 0;
  await session.printer.list(CONFIG_FINDING_SHAPE, findings, { healthy, processes: told.length });
  await session.printer.note(
    healthy ? `${told.length} processes agree` : `${findings.length} findings in ${told.length} processes`,
  );
  return healthy ? EXIT_DONE : EXIT_NO;
}

// ------------------------------------------------------------------------------------------------------ production

async function checkProduction(session: Session, admin: AdminClient): Promise<ExitCode> {
  const [status, members, stores, { documents }, streams, audit, { tls }] = await Promise.all([
    admin.status(session.limits()),
    admin.placementMembers(session.limits()),
    admin.stores(session.limits()),
    admin.documents.list(session.limits()),
    admin.streams.list(session.limits()),
    allAudit(session, admin, 0),
    session.target(),
  ]);
  const findings = productionFindings({
    hasTls: tls !== undefined,
    members,
    stores,
    maxReplicas: status.maxReplicas,
    problems: status.problems,
    told: await askAll(session, admin, stores, members),
    users: documents.filter(({ kind }) => kind === 'User').map(userOf),
    archives: streams.flatMap(({ archive }) => archive ?? []),
    restores: audit.entries.filter(({ type }) => type === 'restore'),
    nowMs: Date.now(),
  });
  const healthy = findings.length === 0;
  await session.printer.list({ ...CONFIG_FINDING_SHAPE, kind: 'ProductionFindingList' }, findings, { healthy });
  await session.printer.note(
    healthy
      ? 'the cluster is set up for production'
      : `${formatNumberOf(findings.length, 'finding')}; docs/operating/production.md has the full steps`,
  );
  return healthy ? EXIT_DONE : EXIT_NO;
}
