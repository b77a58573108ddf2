/** The running merges store by store, or the latest one if none is running. */
import type { VNode } from 'preact';
import type { OperatorRow } from '../../model.ts';
import { useCluster } from '../live.ts';
import { ChangeList, changeOf, useOperator } from '../parts/changes.tsx';
import { Card, Empty, Pending } from '../parts/layout.tsx';
import { OperatorProgress } from '../parts/merge.tsx';

/** Each drawing makes PD ask its stores repeatedly. */
const DRAWN_MAX = 3;

function DrawnMerge({ known }: { readonly known: OperatorRow }): VNode {
  const { value, error } = useOperator(known.id);
  return (
    <Card title={(value?.operator ?? known).isOpen ? 'Running merge' : 'Latest merge'}>
      {(error !== undefined || !value?.operator) && <Pending error={error ?? value?.text} />}
      {value?.operator && <OperatorProgress operator={value.operator} />}
    </Card>
  );
}

export function Merges(): VNode {
  const merges = useCluster().operators.filter(({ kind }) => kind === 'merge');
  // The oldest come first, because they are the ones that may be stuck.
  const running = merges.filter(({ isOpen }) => isOpen).reverse();
  const drawn = running.length > 0 ? running.slice(0, DRAWN_MAX) : merges.slice(0, 1);
  const others = merges.filter((merge) => !drawn.includes(merge));
  return (
    <>
      {merges.length === 0 && <Empty>No regions have merged recently.</Empty>}
      {drawn.map((merge) => (
        <DrawnMerge key={merge.id} known={merge} />
      ))}
      {others.length > 0 && (
        <Card title="Other merges">
          <ChangeList changes={others.map(changeOf)} />
        </Card>
      )}
    </>
  );
}
