/** The running merges store by store, or the latest one if none is running. */
import type { VNode } from 'preact';
import { useCluster } from '../live.ts';
import { ChangeList, changeOf } from '../parts/changes.tsx';
import { Card, Empty } from '../parts/layout.tsx';
import { OperatorProgress } from '../parts/merge.tsx';

export function Merges(): VNode {
  const { merges, operators } = useCluster();
  const others = operators.filter((one) => one.kind === 'merge' && !merges.includes(one));
  return (
    <>
      {merges.length + others.length === 0 && <Empty>No regions have merged recently.</Empty>}
      {merges.map((merge) => (
        <Card key={merge.id} title={merge.isOpen ? 'Running merge' : 'Latest merge'}>
          <OperatorProgress operator={merge} />
        </Card>
      ))}
      {others.length > 0 && (
        <Card title="Other merges">
          <ChangeList changes={others.map(changeOf)} />
        </Card>
      )}
    </>
  );
}
