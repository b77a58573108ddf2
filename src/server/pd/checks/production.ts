/** Finds what a cluster lacks of `docs/operating/production.md`, for `braid ctl check production`. */
import { shellWord } from '../../../base/shell-word.ts';
import { formatAge, formatNumberOf } from '../../../base/units.ts';
import type { AccessEntry } from '../../../meta/access.ts';
import type { ArchiveStatus } from '../../../meta/archive.ts';
import { type ConfigFacts, type ConfigFinding, ofCluster, type Told, unanswered } from './config.ts';

/** Three members, replicas and zones keep a majority after the loss of one. */
const COPIES_MIN = 3;
/** A rehearsal is due every three months. */
const REHEARSAL_AGE_MAX_MS: number = 100 * 24 * 3_600_000;
const SUBJECTS_SHOWN = 6;

export interface ProductionFacts extends Omit<ConfigFacts, 'runTime'> {
  readonly hasTls: boolean;
  /** The users, each with only those of its certificates that are not revoked. */
  readonly users: readonly Pick<AccessEntry, 'read' | 'write' | 'fingerprints' | 'isAcceptedByName'>[];
  readonly archives: readonly Pick<ArchiveStatus, 'location' | 'newestPointUnixMs'>[];
  /** The entries of the audit log that record a restore, oldest first. */
  readonly restores: readonly { readonly unixMs: number; readonly subtype?: string | undefined }[];
  readonly nowMs: number;
}

export const productionFindings = (facts: ProductionFacts): readonly ConfigFinding[] => [
  ...unanswered(facts.told),
  ...redundancy(facts),
  ...verification(facts),
  ...security(facts),
  ...archiving(facts),
  ...monitoring(facts),
  ...rehearsal(facts),
];

/** Returns one finding for all the processes, so that a large cluster does not repeat it. */
function ofProcesses(
  processes: readonly Pick<Told, 'subject'>[],
  finding: Omit<ConfigFinding, 'subject'>,
): ConfigFinding[] {
  const shown = processes.slice(0, SUBJECTS_SHOWN).map(({ subject }) => subject);
  const more = processes.length > shown.length ? ` and ${processes.length - shown.length} more` : '';
  return processes.length === 0 ? [] : [{ ...finding, subject: shown.join(', ') + more }];
}

function redundancy({ members, stores, maxReplicas }: ProductionFacts): ConfigFinding[] {
  const voters = members.filter(({ isVoter }) => isVoter);
  const pd = voters.flatMap(({ clientUrls }) => clientUrls.slice(0, 1)).join(',');
  const unlabeled = stores.filter(({ labels }) => labels['zone'] === undefined);
  const zones = new Set(stores.flatMap(({ labels }) => labels['zone'] ?? []));
  return [
    ...ofCluster(
      voters.length < COPIES_MIN,
      'TooFewMembers',
      `PD has ${formatNumberOf(voters.length, 'voting member')}, and needs three to survive the loss of one`,
      `on a machine in another zone: braid pd --name NAME --addr HOST:2379 --data-dir DIR --join ${pd}`,
    ),
    ...ofCluster(
      maxReplicas < COPIES_MIN,
      'TooFewReplicas',
      `regions have ${formatNumberOf(maxReplicas, 'replica')}, and need three to survive the loss of one`,
      `echo '{kind: Config, metadata: {name: placement}, spec: {max-replicas: 3}}' | braid ctl apply -f -`,
    ),
    ...ofProcesses(
      unlabeled.map(({ id }) => ({ subject: `store ${id}` })),
      {
        code: 'LabelMissing',
        setting: 'server.labels',
        message: 'the zone is unknown',
        hint: `braid ctl store label ${unlabeled.length === 1 ? unlabeled[0]?.id : 'ID'} zone=ZONE`,
      },
    ),
    ...ofCluster(
      zones.size + unlabeled.length < COPIES_MIN,
      'TooFewZones',
      'the stores are in fewer than three zones, so the loss of one can stop the cluster',
      `in another zone: braid server --pd ${pd} --addr HOST:20160 --data-dir DIR --labels zone=ZONE`,
    ),
  ];
}

function verification({ told }: ProductionFacts): ConfigFinding[] {
  const byProblem = Map.groupBy(
    told.filter(({ settings }) => settings !== undefined && settings.bindingProblem !== ''),
    ({ settings }) => settings?.bindingProblem ?? 'this version has no binding that does',
  );
  return [...byProblem].flatMap(([problem, processes]) =>
    ofProcesses(processes, {
      code: 'ReadsNotVerified',
      message: `LevelDB does not verify what it reads, so a corrupt file can give a wrong answer; ${problem}`,
      hint: 'in the sources of braid, on Linux with a C++ compiler and the same architecture and C library as the servers: npm ci && npm pack; then install that package, and restart the servers',
    }),
  );
}

function security({ hasTls, users }: ProductionFacts): ConfigFinding[] {
  // The empty prefix gives a right to all keys.
  const hasLimitedUser = users.some(
    ({ read, write, fingerprints, isAcceptedByName }) =>
      (fingerprints.length > 0 || isAcceptedByName === true) && ![...read, ...write].includes(''),
  );
  return [
    ...ofCluster(
      !hasTls,
      'NoTls',
      'connections are neither encrypted nor authenticated',
      'braid cert create NAME --host HOST for each machine; then stop all processes, and start them with --tls-ca, --tls-cert and --tls-key',
    ),
    ...ofCluster(
      !hasLimitedUser,
      'NoUser',
      'no application has a user that is limited to its keys',
      'braid ctl user add NAME --write PREFIX',
    ),
  ];
}

function archiving({ archives, problems }: ProductionFacts): ConfigFinding[] {
  const reported = problems.filter(({ code }) => code.startsWith('Archive'));
  return [
    ...reported.flatMap(({ code, message, hint }) => ofCluster(true, code, message, hint)),
    ...ofCluster(
      reported.length === 0 && archives.every(({ newestPointUnixMs }) => newestPointUnixMs === undefined),
      'NoArchive',
      'no archive has a restore point',
      archives.length === 0
        ? 'braid archive run ARCHIVE --keep 7d'
        : 'keep "braid archive run" running until its first base is complete',
    ),
  ];
}

const monitoring = ({ told }: ProductionFacts): ConfigFinding[] =>
  ofProcesses(
    told.filter(({ settings }) => settings?.isScraped === false),
    {
      code: 'NotMonitored',
      message: 'nothing has read /metrics in the last five minutes, so no alert can fire',
      hint: 'list the status addresses in prometheus.yml, as docs/operating/production.md shows, and run: prometheus --config.file=prometheus.yml',
    },
  );

function rehearsal({ restores, archives, nowMs }: ProductionFacts): ConfigFinding[] {
  const last = restores.findLast(({ subtype }) => subtype === 'archive');
  const location = archives.find((archive) => archive.location !== undefined)?.location;
  return ofCluster(
    last === undefined || nowMs - last.unixMs > REHEARSAL_AGE_MAX_MS,
    'RestoreNotRehearsed',
    last === undefined
      ? 'the audit log records no restore of an archive'
      : `the last restore of an archive was ${formatAge(nowMs - last.unixMs)} ago`,
    `braid restore ${shellWord(location ?? 'ARCHIVE')} --to latest --prefix PREFIX --to-prefix '\\["rehearsal"]'`,
  );
}
