/** When regions were split, merged and moved: a lane for each kind over time, and below it phases and reasons. */
import type { VNode } from 'preact';
import { useCluster } from '../live.ts';
import { type Change, ChangeList, changesOf } from '../parts/changes.tsx';
import { Card, Choice, Period, percent } from '../parts/layout.tsx';
import { clockText, TimeAxis } from '../parts/words.tsx';
import { parameter, periodMs } from '../route.ts';
import { Horizon } from './events.tsx';

const KINDS = ['split', 'merge', 'move', 'leader'] as const;

const hasFailed = ({ operator }: Change): boolean =>
  operator?.finishedUnixMs !== undefined && operator.status !== 'success';

export function Timeline(): VNode {
  const cluster = useCluster();
  const { nowMs } = cluster;
  const lengthMs = periodMs();
  const fromMs = nowMs - lengthMs;
  const endOf = ({ operator, unixMs }: Change): number => (operator ? (operator.finishedUnixMs ?? nowMs) : unixMs);
  const changes = changesOf(cluster).filter((change) => endOf(change) >= fromMs);
  const only = parameter('only') || 'all';
  const chosen = changes.filter(
    (change) => only === 'all' || (only === 'failed' ? hasFailed(change) : change.kind === only),
  );
  return (
    <>
      <Card title="Splits, merges and moves" tools={<Period />}>
        <div class="chart">
          {KINDS.map((kind) => {
            const own = changes.filter((change) => change.kind === kind);
            return (
              <>
                <span>
                  {kind} <small>{own.length}</small>
                </span>
                <div class={`track kind-${kind}`} aria-hidden="true">
                  {own.map((change) => (
                    <i
                      key={change.key}
                      class={hasFailed(change) ? 'failed' : undefined}
                      title={`${clockText(change.unixMs)} ${change.what}`}
                      style={{
                        right: percent((nowMs - endOf(change)) / lengthMs),
                        width: percent((endOf(change) - change.unixMs) / lengthMs),
                      }}
                    />
                  ))}
                </div>
              </>
            );
          })}
          <TimeAxis fromMs={fromMs} toMs={nowMs} />
        </div>
        <Horizon sinceMs={fromMs} />
      </Card>
      <Card title="Phases and reasons" tools={<Choice name="only" words={['all', ...KINDS, 'failed']} />}>
        <ChangeList changes={chosen} empty="No matching changes in this period." />
      </Card>
    </>
  );
}
