/** Partitions and Assignments: what was declared beside what is. */
import type { VNode } from 'preact';
import { useCluster } from '../live.ts';
import { Action } from '../parts/action.tsx';
import { Card } from '../parts/layout.tsx';
import { Look } from '../parts/output.tsx';
import { RegionMap } from '../parts/region-map.tsx';
import { parameter } from '../route.ts';

/** Of one Partition, or of all. */
function Served({ name }: { readonly name?: string }): VNode | undefined {
  const regions = useCluster().regionRows.filter(({ partition }) => partition && partition === (name ?? partition));
  return regions.length === 0 ? undefined : (
    <Card title="Partitions and their pods">
      <RegionMap regions={regions} />
    </Card>
  );
}

export const Partitions = (): VNode => (
  <>
    <Served />
    <Look
      title="Partitions"
      look="documents"
      values={{ kind: 'partition' }}
      links={{ name: 'partition' }}
      empty={
        <>
          A Partition names a key range and assigns it to a pod. Create one with <code>braid ctl apply -f FILE</code>.
        </>
      }
    />
    <Look
      title="Assignments"
      look="documents"
      values={{ kind: 'assignment' }}
      links={{ name: 'assignment' }}
      empty="No Assignments. An Assignment merges, splits or moves Partitions."
    />
  </>
);

export const Partition = (): VNode => (
  <>
    <Served name={parameter('id')} />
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
