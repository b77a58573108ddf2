/** Requests that become operators: their flags, and what is shown of them and of their end. */
import type { AdminClient, OperatorRequestOptions, Submission } from '../../client/admin/admin.ts';
import type { OperatorInfo } from '../../client/admin/admin-wire.ts';
import { type Epoch, epoch, expectEpochFlag, flag } from '../common-options.ts';
import { UsageError, refuseTogether } from '../failure.ts';
import { isMachineMode } from '../output/mode.ts';
import type { Session } from '../session.ts';
import { watchOperator } from './operator-watch.ts';
import { operatorShape, operatorSingle } from './shapes.ts';

/** What every request that becomes an operator takes. */
export interface OperatorFlags {
  readonly wait?: true;
  readonly detach?: true;
  readonly dryRun?: true;
  readonly reason?: string;
  readonly expectEpoch?: Epoch;
  readonly expectVersion?: Epoch;
}

export const operatorFlags = (): ReturnType<typeof flag>[] => [
  flag('--wait', 'wait until the operator finishes and show its phases; the default on a terminal'),
  flag('--detach', 'print the operator and return; the default without a terminal'),
  flag('--dry-run', 'show the steps without starting the operator'),
  flag('--reason <text>', 'reason for the change; recorded with the operator'),
  expectEpochFlag(),
  flag(
    '--expect-epoch <conf_ver:version>',
    'alias of --expect-version; for a merge, both refer to the source region',
  ).argParser(epoch),
];

/** @throws UsageError for flags that exclude each other */
function requestOptions(session: Session, flags: OperatorFlags): OperatorRequestOptions {
  refuseTogether({ '--wait': flags.wait, '--detach': flags.detach });
  if (flags.expectEpoch !== undefined && flags.expectVersion !== undefined) {
    throw new UsageError('--expect-epoch is an alias of --expect-version', 'omit one of them');
  }
  return {
    ...session.limits(),
    dryRun: flags.dryRun ?? false,
    expectEpoch: flags.expectVersion ?? flags.expectEpoch,
    reason: flags.reason,
  };
}

export type Submit = (admin: AdminClient, options: OperatorRequestOptions) => Promise<Submission>;

/** Submits a change and reports what became of it, waiting for its end if that is wanted. */
export async function runOperator(session: Session, flags: OperatorFlags, submit: Submit): Promise<void> {
  const options = requestOptions(session, flags);
  const admin = await session.admin();
  const submission = await submit(admin, options);
  if (submission.type === 'nothing-to-do') {
    await session.printer.note('nothing to do: the region is already in the requested state');
    if (isMachineMode(session.printer.mode)) {
      await session.printer.single({ document: { kind: 'NothingToDo' }, fields: [] });
    }
    return;
  }
  for (const warning of submission.warnings ?? []) {
    await session.printer.note(`warning: ${warning}`);
  }
  if (submission.type === 'planned') {
    await session.printer.note('dry run: nothing was started');
    await session.printer.single(operatorSingle(submission.operator, Date.now(), session.options.keyFormat));
    return;
  }
  const { operator } = submission;
  const waits = flags.wait ?? (flags.detach === true ? false : session.io.stderr.isTerminal);
  if (!waits) {
    await showOperator(session, operator);
    await session.printer.note(`follow it with: braid ctl operator show ${operator.id} --watch`);
    return;
  }
  await showOperator(session, await watchOperator(session, admin, operator.id));
}

/** One line for people, the whole object for machines. */
export async function showOperator(session: Session, operator: OperatorInfo): Promise<void> {
  session.io.onOperator?.(operator);
  if (isMachineMode(session.printer.mode) || session.printer.mode === 'name') {
    await session.printer.single(operatorSingle(operator, Date.now(), session.options.keyFormat));
  } else {
    await session.printer.list(operatorShape(Date.now()), [operator]);
  }
}
