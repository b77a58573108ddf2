/** What a command prints, in its own words, laid out for a page. */
import type { ComponentChildren, VNode } from 'preact';
import { formatNumberOf } from '../../../base/units.ts';
import { amountOf } from '../../amounts.ts';
import { commandLine, LOOKS, type LookName, type Values, wordsOf } from '../../commands.ts';
import type { Output, OutputTable, ViewAnswer } from '../../model.ts';
import { type Answer, useAnswer } from '../requests.ts';
import { Bar, Card, Pending } from './layout.tsx';
import { type Column, Table } from './table.tsx';
import { Badge, inOrder, Key, Link, Linked, momentText } from './words.tsx';

/** By head; empty cells are missing. */
type Row = Readonly<Record<string, string | undefined>>;

interface Extras {
  /** The views that the cells of these columns lead to. */
  readonly links?: Readonly<Record<string, string>>;
  readonly action?: (row: Row) => ComponentChildren;
  readonly empty?: ComponentChildren;
  readonly isLatestFirst?: boolean;
  /** The rows are checks, of which those that passed are folded. */
  readonly hasChecks?: boolean;
}

/** The few seconds that every consumer is behind must not fill the bar. */
const LAG_SCALE_MIN_MS = 30_000;
/** A key can look like a time, a state or the name of a region, so the head decides what a cell is. */
const KEY_HEADS = /^(start|end|key|prefix|ranges?|\w+ neighbor)$/;
const TIME_HEADS = /^(time|since|until|created|started|expires)$/;

function cellOf(head: string, text = '', links: Extras['links'] = {}): ComponentChildren {
  if (KEY_HEADS.test(head)) {
    return <Key text={text} />;
  }
  const isId = /^(region|store|operator)$/.test(head) && /^\d+$/.test(text);
  const view = isId || head === 'code' ? head : links[head];
  if (view !== undefined && text !== '') {
    return <Link view={view} id={text} />;
  }
  if (/^(state|status|outcome)$/.test(head) && /^[\w-]+$/.test(text)) {
    return <Badge word={text} />;
  }
  if (head === 'problem' && /^\w+(,\w+)*$/.test(text)) {
    return text.split(',').map((code) => (
      <div key={code}>
        <span class="badge bad">{code}</span>
      </div>
    ));
  }
  const unixMs = TIME_HEADS.test(head) && /^\d{4}-\d\d-\d\dT[\d:.]+Z$/.test(text) ? Date.parse(text) : 0;
  return unixMs > 0 ? <time title={text}>{momentText(unixMs)}</time> : <Linked text={text} />;
}

function lagColumn(rows: readonly Row[]): Column<Row> {
  const msOf = ({ lag = '' }: Row): number => amountOf(lag) ?? 0;
  const fullMs = rows.reduce((max, row) => Math.max(max, msOf(row)), LAG_SCALE_MIN_MS);
  return {
    head: 'lag',
    value: ({ lag = '' }) => lag,
    cell: (row) =>
      row['lag'] && (
        <span class="lag">
          <Bar share={msOf(row) / fullMs} />
          {row['lag']}
        </span>
      ),
  };
}

function Printed({
  table,
  name,
  links,
  action,
  empty,
  isLatestFirst,
}: Extras & { readonly table: OutputTable; readonly name: string }): VNode {
  const { heads } = table;
  const rows = table.rows.map(
    (cells): Row => Object.fromEntries(heads.map((head, i) => [head, cells[i] || undefined])),
  );
  if (heads.join() === 'field,value') {
    return (
      <dl>
        {rows.map(
          ({ field = '', value }) =>
            value && (
              <div key={field}>
                <dt>{field}</dt>
                <dd>{cellOf(field, value, links)}</dd>
              </div>
            ),
        )}
      </dl>
    );
  }
  const columns = heads
    .filter((head) => head !== '' && rows.some((row) => row[head] !== undefined))
    .map(
      (head): Column<Row> =>
        head === 'lag'
          ? lagColumn(rows)
          : { head, value: (row) => row[head] ?? '', cell: (row) => cellOf(head, row[head], links) },
    );
  if (action !== undefined) {
    columns.push({ head: 'action', value: () => '', cell: action });
  }
  return (
    <Table name={table.title || name} columns={columns} rows={isLatestFirst ? rows.reverse() : rows} empty={empty} />
  );
}

function Checks({ table, name }: { readonly table: OutputTable; readonly name: string }): VNode {
  const failed = table.rows.filter((row) => row[table.heads.indexOf('outcome')] === 'refused');
  const passed = table.rows.filter((row) => !failed.includes(row));
  return (
    <div class="checks">
      {failed.length > 0 && <Printed table={{ ...table, rows: failed }} name={name} />}
      {passed.length > 0 && (
        <details class="passed">
          <summary>{formatNumberOf(passed.length, 'check')} passed</summary>
          <Printed table={{ ...table, rows: passed }} name={`Passed: ${name}`} />
        </details>
      )}
    </div>
  );
}

export function Printout({ output, ...rest }: Extras & { readonly output: Output; readonly name: string }): VNode {
  const { tables, text, exitCode } = output;
  const isSaidAlready = rest.empty !== undefined && tables[0]?.rows.length === 0;
  return (
    <>
      {tables.map((table) => (
        <>
          {table.title !== '' && <h3>{table.title}</h3>}
          {rest.hasChecks ? <Checks table={table} name={rest.name} /> : <Printed table={table} {...rest} />}
        </>
      ))}
      {text.trim() !== '' && !isSaidAlready && (
        <pre class={exitCode !== 0 && tables.length === 0 ? 'failure' : undefined}>{inOrder(text.trim())}</pre>
      )}
    </>
  );
}

interface LookProps extends Extras {
  readonly title: string;
  readonly look: LookName;
  /** Explains the columns of a table that has rows. */
  readonly legend?: string;
}

/** Runs the commands of a view in one request, so that all their cards change together. */
export function Looks(props: {
  readonly cards: readonly LookProps[];
  readonly values?: Values;
  readonly againMs?: number;
  /** Lays out the cards with whatever else the view takes from their answer, once that has arrived. */
  readonly around?: (cards: VNode[], answer: ViewAnswer) => VNode;
}): ComponentChildren {
  const { cards, values = {}, againMs, around } = props;
  const { value, error } = useAnswer<ViewAnswer>(`view/${cards.map(({ look }) => look).join()}`, values, againMs);
  const drawn = cards.map((card, i) => (
    <LookCard key={card.look} {...card} values={values} answer={{ value: value?.outputs[i], error }} />
  ));
  return around && value ? around(drawn, value) : drawn;
}

export const Look = ({ values = {}, ...card }: LookProps & { readonly values?: Values }): VNode => (
  <Looks cards={[card]} values={values} />
);

/** The output of a command that only looks, with its words above it. */
function LookCard(props: LookProps & Readonly<{ values: Values; answer: Answer<Output> }>): VNode {
  const { title, look, values, legend, answer, ...extras } = props;
  const { value, error } = answer;
  return (
    <Card title={title} tools={<code class="source">{commandLine(wordsOf(LOOKS[look], values) ?? [])}</code>}>
      {(error !== undefined || !value) && <Pending error={error} />}
      {value && <Printout output={value} name={title} {...extras} />}
      {legend !== undefined && value?.tables[0]?.rows[0] && <small>{legend}</small>}
    </Card>
  );
}
