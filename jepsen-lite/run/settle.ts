/** Makes a wish a plan that can be carried out on this machine, or says what it lacks. */
import { existsSync } from 'node:fs';
import { hasS3Server } from '../../test/support/s3-server.ts';
import { hasLedger } from '../cluster/disk.ts';
import { BUILD, defectNamed } from '../cluster/programs.ts';
import { faultNamed, needs } from '../faults/catalogue.ts';
import type { Need } from '../faults/fault.ts';
import { hasNamespaces } from '../network/namespaces.ts';
import { workloadNamed } from '../workloads/catalogue.ts';
import type { Plan } from './plan.ts';
import { RunFailure } from './verdict.ts';

const LACKS: Readonly<Record<Need, (plan: Plan) => string | false>> = {
  ledger: () => !hasLedger() && 'Linux and a C compiler (cc)',
  cuts: () => false,
  proxies: ({ network }) => network === 'namespaces' && '--network proxies',
  'three PD members': () => false,
  consumers: ({ workloads }) =>
    workloads.every((name) => workloadNamed(name).readers === undefined) && 'the workload watch or group',
  tasks: ({ workloads }) => !workloads.includes('group') && 'the workload group',
  transactions: ({ workloads }) =>
    !workloads.some((name) => workloadNamed(name).hasTransactions) && 'a workload with transactions',
  archive: ({ workloads }) => !workloads.includes('archive') && 'the workload archive',
  'S3 server': () => !hasS3Server('faults of S3') && 'SeaweedFS',
  'old version': ({ old, workloads, faults }) =>
    old === undefined
      ? '--old, the version to begin with'
      : (faults.some(({ name }) => name !== 'upgrade' && name !== 'reset-live') || workloads.includes('archive')) &&
        'a run without other faults than reset-live, and without the workload archive',
};

/** Why a fault cannot be part of a plan; undefined if it can. */
export function obstacle(plan: Plan, fault: string): string | undefined {
  for (const need of faultNamed(fault).needs ?? []) {
    const lack = LACKS[need](plan);
    if (lack !== false) {
      return `the fault ${fault} needs ${lack}`;
    }
  }
  return undefined;
}

function networkOf(plan: Plan): Plan['network'] {
  if (plan.distance !== undefined) {
    return 'proxies';
  }
  if (plan.network !== 'auto') {
    return plan.network;
  }
  if (needs(plan, 'proxies')) {
    return 'proxies';
  }
  if (!needs(plan, 'cuts')) {
    return 'direct';
  }
  return hasNamespaces() ? 'namespaces' : 'proxies';
}

/** @throws RunFailure */
export function settle(plan: Plan): Plan {
  plan.workloads.forEach(workloadNamed);
  if (plan.defect !== undefined) {
    defectNamed(plan.defect);
  }
  const obstacles = [
    ...plan.faults.map(({ name }) => obstacle(plan, name)),
    ...[plan.program, plan.old].map((path) => path !== undefined && !existsSync(path) && `there is no file ${path}`),
    plan.program === undefined && !existsSync(BUILD) && 'there is no build; run "npm run build" first',
    plan.network === 'namespaces' && !hasNamespaces() && 'network namespaces need root, unshare, nsenter and ip',
  ].filter((text) => typeof text === 'string');
  if (obstacles.length > 0) {
    throw new RunFailure('invalid', obstacles.join('; '));
  }
  const placementMembers = Math.max(plan.placementMembers, needs(plan, 'three PD members') ? 3 : 1);
  return { ...plan, placementMembers, network: networkOf(plan) };
}
