/** What the placement service is doing and has done, and one operator step by step. */
import type { VNode } from 'preact';
import { formatAge } from '../../../base/units.ts';
import type { OperatorRow } from '../../model.ts';
import { useCluster } from '../live.ts';
import { ChangeList, changeOf, useOperator } from '../parts/changes.tsx';
import { Card } from '../parts/layout.tsx';
import { OperatorProgress } from '../parts/merge.tsx';
import { LookCard } from '../parts/output.tsx';
import { type Column, Table } from '../parts/table.tsx';
import { Badge, Link, Linked, momentText } from '../parts/words.tsx';
import { parameter } from '../route.ts';
import { EventsOf } from './events.tsx';

const tookMs = ({ startUnixMs, finishedUnixMs = 0 }: OperatorRow): number => Math.max(0, finishedUnixMs - startUnixMs);

/** The stores continue a merge whose operator was canceled. */
const isInFlight = ({ finishedUnixMs, kind, isOpen }: OperatorRow): boolean =>
  finishedUnixMs === undefined || (kind === 'merge' && isOpen);

const COLUMNS: readonly Column<OperatorRow>[] = [
  { head: 'operator', value: ({ id }) => id, cell: ({ id }) => <Link view="operator" id={id} /> },
  { head: 'what', value: ({ brief }) => brief, cell: ({ brief }) => <Linked text={brief} /> },
  { head: 'why', value: ({ why }) => why },
  { head: 'started', value: ({ startUnixMs }) => momentText(startUnixMs) },
  { head: 'took', value: tookMs, cell: (row) => formatAge(tookMs(row)) },
  {
    head: 'end',
    value: ({ status, trouble }) => `${status} ${trouble}`.trim(),
    cell: ({ status, trouble }) => (
      <>
        <Badge word={status} /> {trouble}
      </>
    ),
  },
];

export function Operators(): VNode {
  const { operators } = useCluster();
  return (
    <>
      <Card title="Running and waiting">
        <ChangeList changes={operators.filter(isInFlight).map(changeOf)} empty="No operator is running." />
      </Card>
      <Card title="Ended">
        <Table
          name="Finished operators"
          columns={COLUMNS}
          rows={operators.filter((one) => one.finishedUnixMs !== undefined)}
        />
      </Card>
    </>
  );
}

export function Operator(): VNode {
  const id = Number(parameter('id'));
  const answer = useOperator(id);
  return (
    <>
      {answer.value?.operator && (
        <Card title="Progress">
          <OperatorProgress operator={answer.value.operator} />
        </Card>
      )}
      <LookCard answer={answer} title="Details" look="operator" values={{ operator: id }} />
      <EventsOf what="operator" id={id} />
    </>
  );
}
