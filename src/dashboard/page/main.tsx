/** The frame of the page: navigation, the banner, signing in, and which view is shown. */
import { type ComponentType, render, type VNode } from 'preact';
import { useEffect, useErrorBoundary, useRef, useState } from 'preact/hooks';
import { follow, type Live, LiveContext } from './live.ts';
import { ActionHost } from './parts/action.tsx';
import { Card, Empty } from './parts/layout.tsx';
import { clockText } from './parts/words.tsx';
import { keepToken, messageOf, token } from './requests.ts';
import { currentView, linkTo, parameter } from './route.ts';
import { Assignment, Partition, Partitions } from './views/documents.tsx';
import { Audit, Events } from './views/events.tsx';
import { Heat } from './views/heat.tsx';
import { Keys } from './views/keys.tsx';
import { Maintenance } from './views/maintenance.tsx';
import { Merges } from './views/merges.tsx';
import { Operator, Operators } from './views/operators.tsx';
import { Overview } from './views/overview.tsx';
import { Code, Placement, Scheduler } from './views/placement.tsx';
import { Region, Regions } from './views/regions.tsx';
import { Store, Stores } from './views/stores.tsx';
import { Group, Stream, Streams } from './views/streams.tsx';
import { Timeline } from './views/timeline.tsx';

interface View {
  readonly name: string;
  readonly title: string;
  readonly Content: ComponentType;
  /** The entry of the navigation that it belongs to, if it has none of its own. */
  readonly under?: string;
}

const VIEWS: readonly View[] = [
  { name: 'overview', title: 'Overview', Content: Overview },
  { name: 'regions', title: 'Regions', Content: Regions },
  { name: 'stores', title: 'Stores', Content: Stores },
  { name: 'keys', title: 'Keys', Content: Keys },
  { name: 'timeline', title: 'Timeline', Content: Timeline },
  { name: 'merges', title: 'Merges', Content: Merges },
  { name: 'operators', title: 'Operators', Content: Operators },
  { name: 'heat', title: 'Heat map', Content: Heat },
  { name: 'partitions', title: 'Partitions', Content: Partitions },
  { name: 'maintenance', title: 'Maintenance', Content: Maintenance },
  { name: 'streams', title: 'Streams', Content: Streams },
  { name: 'placement', title: 'Placement', Content: Placement },
  { name: 'events', title: 'Events', Content: Events },
  { name: 'audit', title: 'Audit log', Content: Audit },
  { name: 'region', title: 'Region', Content: Region, under: 'regions' },
  { name: 'store', title: 'Store', Content: Store, under: 'stores' },
  { name: 'operator', title: 'Operator', Content: Operator, under: 'operators' },
  { name: 'partition', title: 'Partition', Content: Partition, under: 'partitions' },
  { name: 'assignment', title: 'Assignment', Content: Assignment, under: 'partitions' },
  { name: 'stream', title: 'Stream', Content: Stream, under: 'streams' },
  { name: 'group', title: 'Group', Content: Group, under: 'streams' },
  { name: 'scheduler', title: 'Scheduler', Content: Scheduler, under: 'placement' },
  { name: 'code', title: 'Code', Content: Code, under: '' },
  { name: 'sign-in', title: 'Sign in', Content: () => <SignIn why="Changes require the token" />, under: '' },
];

function startWith(text: string): void {
  keepToken(text);
  if (currentView() === 'sign-in') {
    history.replaceState(null, '', linkTo('overview'));
  }
  location.reload();
}

/** A link may bring the token. It must not stay in the address, which people pass on. */
function takeTokenOfLink(): boolean {
  const given = /^#token=(.*)$/.exec(location.hash)?.[1];
  if (given !== undefined) {
    keepToken(given);
    history.replaceState(null, '', '#/overview');
  }
  return given !== undefined;
}

function SignIn({ why }: { readonly why: string }): VNode {
  const [text, setText] = useState('');
  const submit = (event: Event): void => {
    event.preventDefault();
    startWith(text);
  };
  return (
    <Card title={why}>
      <p>
        The token is in the file set by <code>dashboard.token-file</code>, and <code>braid dev</code> prints it.
      </p>
      <form class="tools" onSubmit={submit}>
        <label>
          Token <input type="password" required onInput={(event) => setText(event.currentTarget.value)} />
        </label>
        <button type="submit" class="primary">
          Sign in
        </button>
      </form>
    </Card>
  );
}

function Body({ live, view }: { readonly live: Live; readonly view: View | undefined }): VNode {
  const [error] = useErrorBoundary() as [unknown, unknown];
  if (live.refusal !== undefined) {
    return <SignIn why={live.refusal} />;
  }
  if (error !== undefined) {
    return <Empty>This view cannot be displayed: {messageOf(error)}</Empty>;
  }
  if (view === undefined) {
    return <Empty>Choose one of the views from the navigation.</Empty>;
  }
  return live.cluster === undefined ? <Empty isBusy>Waiting for the cluster…</Empty> : <view.Content />;
}

function Rights({ live: { visitor } }: { readonly live: Live }): VNode {
  return (
    <span class="rights">
      {visitor && (visitor.mayAct ? 'Signed in' : 'Read-only')}
      {token() !== '' && (
        <button type="button" onClick={() => startWith('')}>
          Sign out
        </button>
      )}
      {visitor?.takesToken === true && !visitor.mayAct && <a href={linkTo('sign-in')}>Sign in</a>}
    </span>
  );
}

function App(): VNode {
  const [live, setLive] = useState<Live>({});
  const [, setHash] = useState(location.hash);
  const heading = useRef<HTMLHeadingElement>(null);
  useEffect(() => {
    void follow((news) => setLive((old) => ({ ...old, ...news })));
    addEventListener('hashchange', () => (takeTokenOfLink() ? location.reload() : setHash(location.hash)));
  }, []);
  const view = VIEWS.find(({ name }) => name === currentView());
  const title = `${view?.title ?? 'No such view'} ${parameter('id')}`.trim();
  useEffect(() => {
    document.title = `${title} · braid`;
    // As after loading a page: the keyboard goes on behind the navigation, and a screen reader says where it is.
    heading.current?.focus();
    scrollTo(0, 0);
  }, [title]);
  const { trouble, seenUnixMs = 0, cluster } = live;
  const problems = cluster?.problems.length ?? 0;
  return (
    <LiveContext.Provider value={live}>
      <header>
        <a class="brand" href={linkTo('overview')}>
          <img src="icon.svg" alt="" />
          braid
        </a>
        <nav>
          {VIEWS.filter(({ under }) => under === undefined).map(({ name, title: text }) => (
            <a key={name} href={linkTo(name)} aria-current={name === (view?.under ?? view?.name) ? 'page' : undefined}>
              {text}
              {name === 'overview' && problems > 0 && (
                <span class="badge bad" title="Problems">
                  {problems}
                </span>
              )}
            </a>
          ))}
        </nav>
        <Rights live={live} />
      </header>
      <main class={trouble === undefined ? undefined : 'stale'}>
        {trouble !== undefined && (
          <p class="banner" role="alert">
            <b>{seenUnixMs === 0 ? 'Not connected' : `Stale since ${clockText(seenUnixMs)}`}</b>: {trouble}. Trying
            again.
          </p>
        )}
        <h1 ref={heading} tabIndex={-1}>
          {title}
        </h1>
        <ActionHost>
          <Body key={title} live={live} view={view} />
        </ActionHost>
      </main>
    </LiveContext.Provider>
  );
}

takeTokenOfLink();
render(<App />, document.body);
