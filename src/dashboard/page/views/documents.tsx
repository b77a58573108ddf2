/** Partitions and Assignments: what was declared beside what is. */
import type { VNode } from 'preact';
import { Action } from '../parts/action.tsx';
import { Look, Looks } from '../parts/output.tsx';
import { linkTo, parameter } from '../route.ts';

const NO_PARTITIONS = (
  <>
    A Partition names a key range and assigns it to a pod. Create one with <code>braid ctl apply -f FILE</code>.
  </>
);
const NO_ASSIGNMENTS = 'No Assignments. An Assignment merges, splits or moves Partitions.';

export const Partitions = (): VNode => (
  <Looks
    cards={[
      { title: 'Partitions', look: 'partitions', links: { name: 'partition' }, empty: NO_PARTITIONS },
      { title: 'Assignments', look: 'assignments', links: { name: 'assignment' }, empty: NO_ASSIGNMENTS },
    ]}
  />
);

export const Partition = (): VNode => (
  <>
    <a href={linkTo('regions', { partition: parameter('id') })}>Show on the map</a>
    <Look title="Spec and status" look="document" values={{ kind: 'partition', name: parameter('id') }} />
  </>
);

export const Assignment = (): VNode => (
  <>
    <div class="tools">
      <Action name="retry" values={{ name: parameter('id') }} />
    </div>
    <Look title="Spec and status" look="document" values={{ kind: 'assignment', name: parameter('id') }} />
  </>
);
