/** The read-only key browser. Keys and values are rendered only as text, and are read only on request. */
import type { VNode } from 'preact';
import { useContext, useEffect, useState } from 'preact/hooks';
import { formatBytes } from '../../../base/units.ts';
import type { KeyPage, ShownEntry } from '../../model.ts';
import { LiveContext } from '../live.ts';
import { ArrayHint, Card, Empty, Pending } from '../parts/layout.tsx';
import { Key, momentText } from '../parts/words.tsx';
import { ONCE, useAnswer } from '../requests.ts';
import { linkHere, linkTo, parameter } from '../route.ts';

function KeyList({ onSelect }: { readonly onSelect: () => void }): VNode {
  const after = parameter('after');
  const { value: page, error } = useAnswer<KeyPage>('keys', { prefix: parameter('prefix'), after }, ONCE);
  if (page === undefined) {
    return <Pending error={error} />;
  }
  return (
    <>
      {page.keys.length === 0 && <Empty>No keys were found.</Empty>}
      <ol class="key-list" aria-label="Keys">
        {page.keys.map(({ id, label }) => (
          <li key={id}>
            <a href={linkHere({ key: id })} aria-current={id === parameter('key')} onClick={onSelect}>
              <Key text={label} />
            </a>
          </li>
        ))}
      </ol>
      <div class="tools">
        {after !== '' && <a href={linkHere({ after: '' })}>First page</a>}
        {page.hasMore && <a href={linkHere({ after: page.keys.at(-1)?.id ?? '' })}>Next page</a>}
      </div>
    </>
  );
}

/** A time to live may end after the last day that a `Date` can hold. */
const expiryText = (unixMs: number | undefined): string =>
  unixMs === undefined || Number.isNaN(new Date(unixMs).getTime()) ? 'never' : momentText(unixMs);

function Entry(): VNode {
  const { value: entry, error } = useAnswer<ShownEntry>('entry', { key: parameter('key') }, ONCE);
  // In a narrow window, the value is below the list.
  useEffect(
    () => void document.querySelector('.pair > :last-child')?.scrollIntoView({ block: 'nearest' }),
    [entry, error],
  );
  if (entry === undefined) {
    return <Pending error={error} />;
  }
  const { record } = entry;
  const text = record === undefined ? entry.text : record.text;
  const facts = {
    key: <Key text={entry.label} />,
    ...(record && {
      record: (
        <a href={linkHere({ key: record.id })}>
          <Key text={record.label} />
        </a>
      ),
    }),
    size: formatBytes(entry.sizeBytes),
    revision: entry.revision ?? 'none',
    expires: expiryText(entry.expireAtMs),
  };
  return (
    <>
      <dl>
        {Object.entries(facts).map(([name, fact]) => (
          <div key={name}>
            <dt>{name}</dt>
            <dd>{fact}</dd>
          </div>
        ))}
      </dl>
      <small>
        {record && 'This is an index entry. The record that it leads to is shown below. '}
        {entry.isDecoded && 'The record is stored as MessagePack, and shown as JSON. '}
        {entry.isEscaped && !record && 'The value is not plain text, so some bytes are shown as \\xNN. '}
        {entry.shownBytes < entry.sizeBytes &&
          `Only the first ${formatBytes(entry.shownBytes)} are shown. "braid get" prints the whole value.`}
      </small>
      {text ? (
        <pre class="value">{text}</pre>
      ) : (
        <Empty>{text === '' ? 'The value is empty.' : 'The record does not exist.'}</Empty>
      )}
    </>
  );
}

export function Keys(): VNode {
  const refusal = useContext(LiveContext).visitor?.dataRefusal;
  // The same search or the same key does not change the address, but must be read again.
  const [searches, setSearches] = useState(0);
  const [selections, setSelections] = useState(0);
  if (refusal !== undefined) {
    return <Empty>{refusal}</Empty>;
  }
  const search = (event: Event): void => {
    event.preventDefault();
    const prefix = new FormData(event.currentTarget as HTMLFormElement).get('prefix') as string;
    location.assign(linkTo('keys', { prefix }));
    setSearches(searches + 1);
  };
  const form = (
    <form class="tools" onSubmit={search}>
      <input
        key={parameter('prefix')}
        type="search"
        name="prefix"
        aria-label="Key or prefix"
        placeholder="Key or prefix"
        autocomplete="off"
        defaultValue={parameter('prefix')}
      />
      <button type="submit">Search</button>
    </form>
  );
  return (
    <div class="pair">
      <Card title="In key order" tools={form}>
        <ArrayHint />
        <KeyList key={searches} onSelect={() => setSelections(selections + 1)} />
      </Card>
      <Card title="Value">
        {parameter('key') === '' ? <Empty>Select a key to see its value.</Empty> : <Entry key={selections} />}
      </Card>
    </div>
  );
}
