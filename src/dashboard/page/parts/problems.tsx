/** The problems that `braid ctl status` reports, with their likely causes first. */
import type { VNode } from 'preact';
import type { Problem } from '../../../client/admin/admin-wire.ts';
import { Card } from './layout.tsx';
import { type Column, Table } from './table.tsx';
import { Link, Linked } from './words.tsx';

const COLUMNS: readonly Column<Problem>[] = [
  { head: 'problem', value: ({ message }) => message, cell: ({ message }) => <Linked text={message} /> },
  { head: 'next step', value: ({ hint }) => hint, cell: ({ hint }) => <Linked text={hint} /> },
  { head: 'code', value: ({ code }) => code, cell: ({ code }) => <Link view="code" id={code} /> },
];

/** A faulty store is mostly the cause of faulty regions, and those can stall a task group. */
export function causesFirst(problems: readonly Problem[]): Problem[] {
  const rank = (problem: Problem): number =>
    problem.code.startsWith('Group') ? 3 : problem.regionId !== undefined ? 2 : problem.storeId === undefined ? 1 : 0;
  return problems.toSorted((a, b) => rank(a) - rank(b));
}

export const Problems = ({ problems }: { readonly problems: readonly Problem[] }): VNode | null =>
  problems.length === 0 ? null : (
    <Card title="Problems">
      <Table name="Problems" columns={COLUMNS} rows={causesFirst(problems)} />
    </Card>
  );
