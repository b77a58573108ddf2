/** What must have happened for a run to prove anything. The conductor goes on until it has; the judge demands it. */
import { inRange } from '../checker/problem.ts';
import { affinityChangesOf } from '../workloads/transactions/affinity.ts';
import { assignmentsOf } from '../faults/assignments.ts';
import { changesOf } from '../faults/churn.ts';
import type { AnyRequest, Operation } from '../history.ts';
import { aimsAtMerges, untakenPaths } from '../merge/coverage.ts';
import { isRead } from '../perform.ts';
import { workloadNamed } from '../workloads/catalogue.ts';
import { keysOf, workloadOf } from '../workloads/keys.ts';
import type { Plan } from './plan.ts';
import { type RunRecord, startOf } from './record.ts';

/** Of each workload before, during and after the faults. */
export const ANSWERS_MIN = 10;
const CONTENDED_MIN = 3;

export const touches = (request: AnyRequest, key: string): boolean =>
  'start' in request ? inRange(key, request.start, request.end) : keysOf(request).includes(key);

const conflict = (a: AnyRequest, b: AnyRequest): boolean =>
  !(isRead(a) && isRead(b)) && (keysOf(a).some((key) => touches(b, key)) || keysOf(b).some((key) => touches(a, key)));

export const answeredOf = (operations: readonly Operation[], workload: string): Operation[] =>
  operations.filter(({ request, outcome }) => outcome.type === 'ok' && workloadOf(request) === workload);

/** How many operations began while another one was under way on one of their keys, at least one of the two a write. */
export function contended(answered: readonly Operation[]): number {
  let open: Operation[] = [];
  let count = 0;
  for (const operation of answered) {
    open = open.filter(({ returnNs }) => returnNs >= operation.callNs);
    count += Number(open.some(({ request }) => conflict(request, operation.request)));
    open.push(operation);
  }
  return count;
}

export const effectsOf = ({ nemesis }: RunRecord, name: string): number =>
  nemesis.filter(({ what, hadEffect }) => what === name && hadEffect).length;

const between = (operations: readonly Operation[], fromMs: number, toMs: number): Operation[] =>
  operations.filter(({ returnNs }) => returnNs >= fromMs * 1e6 && returnNs < (toMs + 1) * 1e6);

/** What workloads and regions have not shown while the faults lasted. */
export function unproven(plan: Plan, record: RunRecord, operations: readonly Operation[]): string[] {
  const during = between(operations, startOf(record, 'during'), startOf(record, 'after'));
  const changes = [
    ...(aimsAtMerges(plan) ? [] : [...changesOf(plan), ...assignmentsOf(plan)]),
    ...affinityChangesOf(plan),
  ];
  return [
    ...changes.map((kind) => effectsOf(record, kind) === 0 && `no ${kind} was executed`),
    ...plan.workloads.flatMap((name) => {
      const answered = answeredOf(during, name);
      const { mustMeet } = workloadNamed(name);
      return [
        answered.length < ANSWERS_MIN && `the workload ${name} got ${answered.length} answers during the faults`,
        // Whoever asks for one client asks for no contention.
        plan.clients > 1 && contended(answered) < CONTENDED_MIN && `the workload ${name} had no contention to speak of`,
        mustMeet !== undefined &&
          !answered.some(({ at }) => at === mustMeet) &&
          `the workload ${name} never met ${mustMeet}`,
      ];
    }),
  ].filter((text) => text !== false);
}

/** All reasons why a finished run proves nothing. */
export function vacuities(plan: Plan, record: RunRecord, operations: readonly Operation[]): string[] {
  const quiet = {
    before: between(operations, 0, startOf(record, 'during')),
    after: between(operations, startOf(record, 'after'), startOf(record, 'reading')),
  };
  return [
    ...plan.faults
      .filter(({ name }) => effectsOf(record, name) < plan.times)
      .map(({ name }) => `the fault ${name} had an effect ${effectsOf(record, name)} times, not ${plan.times}`),
    ...unproven(plan, record, operations),
    ...untakenPaths(record),
    ...Object.entries(quiet).flatMap(([when, some]) =>
      plan.workloads
        .filter((name) => answeredOf(some, name).length < ANSWERS_MIN)
        .map((name) => `the workload ${name} got too few answers ${when} the faults`),
    ),
  ];
}
