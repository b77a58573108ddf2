/** What happened, and who changed what. */
import type { VNode } from 'preact';
import type { EventRow } from '../../model.ts';
import { useCluster } from '../live.ts';
import { Card, Period } from '../parts/layout.tsx';
import { Look } from '../parts/output.tsx';
import { type Column, Table } from '../parts/table.tsx';
import { Linked, momentText } from '../parts/words.tsx';
import { periodMs } from '../route.ts';

const COLUMNS: readonly Column<EventRow>[] = [
  { head: 'time', value: ({ unixMs }) => momentText(unixMs) },
  { head: 'type', value: ({ type }) => type },
  { head: 'what', value: ({ message }) => message, cell: ({ message }) => <Linked text={message} /> },
  { head: 'by', value: ({ actor }) => actor },
  { head: 'reason', value: ({ reason }) => reason },
];

export const History = ({ events }: { readonly events: readonly EventRow[] }): VNode => (
  <Card title="History">
    <Table name="History" columns={COLUMNS} rows={events} empty="No recent events." />
  </Card>
);

export function Events(): VNode {
  const { events, nowMs } = useCluster();
  const sinceMs = nowMs - periodMs();
  return (
    <Card title="Latest first" tools={<Period />}>
      <Table
        name="Events"
        columns={COLUMNS}
        rows={events.filter(({ unixMs }) => unixMs >= sinceMs)}
        empty="No events in this period."
      />
      <Horizon sinceMs={sinceMs} />
    </Card>
  );
}

/** Says so if the period reaches back further than the dashboard remembers. */
export function Horizon({ sinceMs }: { readonly sinceMs: number }): VNode | undefined {
  const oldest = useCluster().events.at(-1);
  return oldest && oldest.unixMs > sinceMs ? (
    <p>
      <small>
        No events are retained from before {momentText(oldest.unixMs)}; the audit log keeps administrative changes.
      </small>
    </p>
  ) : undefined;
}

export const Audit = (): VNode => (
  <Look title="Who changed what, and why" look="audit" isLatestFirst empty="No administrative changes yet." />
);
