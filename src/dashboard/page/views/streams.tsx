/** Streams, the task groups that read them, and how far each is behind. */
import type { VNode } from 'preact';
import { Look, Looks } from '../parts/output.tsx';
import { parameter } from '../route.ts';

const NO_STREAMS = (
  <>
    A stream retains the changes of a range: <code>braid stream create NAME --prefix PREFIX</code>
  </>
);
const NO_GROUPS = (
  <>
    The tasks of a group share a stream: <code>braid group run --help</code>
  </>
);

export const Streams = (): VNode => (
  <Looks
    cards={[
      { title: 'Streams', look: 'streams', links: { name: 'stream' }, empty: NO_STREAMS },
      { title: 'Task groups', look: 'groups', links: { name: 'group', stream: 'stream' }, empty: NO_GROUPS },
    ]}
  />
);

export const Stream = (): VNode => (
  <Look title="Retention and consumers" look="stream" values={{ name: parameter('id') }} isLatestFirst />
);

export const Group = (): VNode => (
  <Look title="Tasks and partitions" look="group" values={{ name: parameter('id') }} links={{ stream: 'stream' }} />
);
