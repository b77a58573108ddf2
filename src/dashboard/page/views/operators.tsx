/** What the placement service is doing and has done, and one operator step by step. */
import type { VNode } from 'preact';
import { formatAge } from '../../../base/units.ts';
import type { OperatorRow } from '../../model.ts';
import { useCluster } from '../live.ts';
import { ChangeList, changeOf } from '../parts/changes.tsx';
import { Card } from '../parts/layout.tsx';
import { OperatorProgress } from '../parts/merge.tsx';
import { Looks } from '../parts/output.tsx';
import { type Column, Table } from '../parts/table.tsx';
import { Badge, Link, Linked, momentText } from '../parts/words.tsx';
import { parameter } from '../route.ts';
import { History } from './events.tsx';

const OPERATOR_AGAIN_MS = 600;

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

export const Operator = (): VNode => (
  <Looks
    values={{ operator: parameter('id') }}
    cards={[{ title: 'Details', look: 'operator' }]}
    againMs={OPERATOR_AGAIN_MS}
    around={(cards, { outputs: [shown], events }) => (
      <>
        {shown?.operator && (
          <Card title="Progress">
            <OperatorProgress operator={shown.operator} />
          </Card>
        )}
        {cards}
        <History events={events} />
      </>
    )}
  />
);
