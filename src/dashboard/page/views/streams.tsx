/** Streams, the task groups that read them, and how far each is behind. */
import type { VNode } from 'preact';
import { useCluster } from '../live.ts';
import { Look } from '../parts/output.tsx';
import { isOfGroup, Problems } from '../parts/problems.tsx';
import { parameter } from '../route.ts';

export const Streams = (): VNode => (
  <>
    <Problems
      problems={useCluster().problems.filter((problem) => isOfGroup(problem) || problem.code.startsWith('Archive'))}
    />
    <Look
      title="Streams"
      look="streams"
      links={{ name: 'stream' }}
      empty={
        <>
          A stream retains the changes of a range: <code>braid stream create NAME --prefix PREFIX</code>
        </>
      }
    />
    <Look
      title="Task groups"
      look="groups"
      omitted="cause"
      links={{ name: 'group', stream: 'stream' }}
      empty={
        <>
          The tasks of a group share a stream: <code>braid group run --help</code>
        </>
      }
    />
  </>
);

export const Stream = (): VNode => (
  <Look title="Retention and consumers" look="stream" values={{ name: parameter('id') }} isLatestFirst />
);

export const Group = (): VNode => (
  <Look title="Tasks and partitions" look="group" values={{ name: parameter('id') }} links={{ stream: 'stream' }} />
);
