/** From the record of a run to its verdict. */
import { checkRestorePoints } from '../checker/archive.ts';
import { checkChanges } from '../checker/changes.ts';
import { groupBy } from '../checker/problem.ts';
import { checkOperations, type Problem } from '../checkers.ts';
import { type Operation, operationsOf } from '../history.ts';
import { CHECKED_WORKLOADS } from '../workloads/archive/points.ts';
import { workloadNamed } from '../workloads/catalogue.ts';
import { generationOf, keysOf, plainKeys, workloadOf } from '../workloads/keys.ts';
import { notesOf, type RunRecord, startOf } from './record.ts';
import { vacuities } from './vacuity.ts';
import { type Finding, gravest, type Verdict } from './verdict.ts';

/** Steps of the search for a linearization of one key. */
const SEARCH_BUDGET = 20_000_000;
/** With more undecided keys there was too much concurrency to judge. */
const UNDECIDED_SHARE_MAX = 0.01;
const TTL_SLACK_NS = 1e9;

export interface Judgement {
  readonly verdict: Verdict;
  readonly findings: readonly Finding[];
  /** The findings that are about answers. */
  readonly problems: readonly Problem[];
  readonly operations: readonly Operation[];
  readonly keys: number;
  readonly undecided: number;
}

function tagGroupsOf(operations: readonly Operation[]): (readonly string[])[] {
  const groups = operations.flatMap(({ request }) =>
    request.f === 'batch' && request.isAtomic ? [keysOf(request)] : [],
  );
  return [...new Map(groups.map((keys) => [keys.join(), keys])).values()];
}

function changeProblems(record: RunRecord, operations: readonly Operation[]): Problem[] {
  return (record.plan?.workloads ?? []).flatMap((name) =>
    checkChanges(
      operations.filter(({ request }) => workloadOf(request) === name),
      notesOf(record, 'delivery'),
      {
        readers: workloadNamed(name).readers ?? [],
        haveCaughtUp: startOf(record, 'reading') < Infinity,
      },
    ),
  );
}

function accountsOf(key: string): readonly string[] | undefined {
  const accounts = plainKeys(key.substring(0, key.lastIndexOf('/') + 1));
  return key.startsWith('txn-bank/') && accounts.includes(key) ? accounts : undefined;
}

function archiveProblems(record: RunRecord, operations: readonly Operation[]): Problem[] {
  const points = notesOf(record, 'restore-point');
  const checked = operations.filter(({ request }) => CHECKED_WORKLOADS.includes(workloadOf(request)));
  return checkRestorePoints(checked, points, { accountsOf, ttlSlackNs: TTL_SLACK_NS });
}

/** @throws HistoryFormatError */
export function judge(record: RunRecord): Judgement {
  const { plan } = record;
  const operations = operationsOf(record.events);
  // Generations share no key, so the work grows with the length of a run and not with its square.
  const parts =
    plan === undefined ? [operations] : [...groupBy(operations, ({ request }) => generationOf(request)).values()];
  const reports = parts.map((part) =>
    checkOperations(part, {
      budget: SEARCH_BUDGET,
      tagGroups: plan === undefined ? [] : tagGroupsOf(part),
      ttlSlackNs: TTL_SLACK_NS,
    }),
  );
  const problems = [
    ...reports.flatMap((report) => report.problems),
    ...changeProblems(record, operations),
    ...archiveProblems(record, operations),
  ];
  const keys = reports.reduce((sum, report) => sum + report.keys, 0);
  const undecided = reports.flatMap((report) => report.undecided).length;
  const findings: Finding[] = [
    ...problems.map(({ promise, text }): Finding => ({ verdict: 'wrong-result', text: `${promise}: ${text}` })),
    ...notesOf(record, 'finding'),
  ];
  if (plan !== undefined && findings.length === 0) {
    if (startOf(record, 'done') === Infinity) {
      findings.push({ verdict: 'invalid', text: 'the run was ended from outside; nothing was wrong until then' });
    } else {
      findings.push(...vacuities(plan, record, operations).map((text): Finding => ({ verdict: 'vacuous', text })));
    }
  }
  if (undecided > keys * UNDECIDED_SHARE_MAX) {
    findings.push({ verdict: 'vacuous', text: `${undecided} of ${keys} keys could not be judged` });
  }
  if (operations.length === 0 && findings.length === 0) {
    findings.push({ verdict: 'vacuous', text: 'the history is empty' });
  }
  return { verdict: gravest(findings.map(({ verdict }) => verdict)), findings, problems, operations, keys, undecided };
}
