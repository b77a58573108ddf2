/** Splits, merges and moves as one list: operators with their phases, and splits that regions decided on themselves. */
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { formatAge } from '../../../base/units.ts';
import type { ChangeKind, OperatorRow } from '../../model.ts';
import { type Cluster, useCluster } from '../live.ts';
import { linkTo } from '../route.ts';
import { Action } from './action.tsx';
import { Empty } from './layout.tsx';
import { Badge, clockText, Linked } from './words.tsx';

export interface Change {
  readonly key: string;
  readonly kind: ChangeKind;
  readonly unixMs: number;
  readonly what: string;
  readonly why: string;
  readonly operator?: OperatorRow;
}

/** An event this close to the end of an operator of its region tells of the same. */
const SAME_MS = 2_000;
const PAGE = 30;

export function changeOf(operator: OperatorRow): Change {
  const { id, kind, startUnixMs, brief, why } = operator;
  return { key: `operator ${id}`, kind, unixMs: startUnixMs, what: brief, why, operator };
}

/** Latest first. */
export function changesOf({ operators, events }: Cluster): Change[] {
  const own = events.flatMap(({ id, type, unixMs, regionId, message: what, reason: why }): Change[] => {
    const kind = type === 'split' ? 'split' : type === 'leader-changed' ? 'leader' : undefined;
    const tellsOfIt = (one: OperatorRow): boolean =>
      one.regionId === regionId &&
      unixMs >= one.startUnixMs &&
      unixMs <= (one.finishedUnixMs ?? unixMs) + SAME_MS &&
      (one.kind === 'split') === (kind === 'split');
    return kind === undefined || operators.some(tellsOfIt) ? [] : [{ key: `event ${id}`, kind, unixMs, what, why }];
  });
  return [...operators.map(changeOf), ...own].sort((a, b) => b.unixMs - a.unixMs);
}

/** Each phase has a column of the same width, so the length of its bar depends on its duration and not on its label. */
function Phases({ phases, endMs }: { readonly phases: OperatorRow['phases']; readonly endMs: number }): VNode {
  const { nowMs } = useCluster();
  // CatchUpLogs can outlast its operator, and has no times unless the stores were asked.
  const timed = phases.map(({ startedUnixMs, finishedUnixMs, ...phase }) => {
    const untilMs = finishedUnixMs ?? (phase.state === 'running' ? nowMs : endMs);
    return { ...phase, ms: Math.max(0, untilMs - (startedUnixMs ?? untilMs)), isTimed: startedUnixMs !== undefined };
  });
  const longestMs = Math.max(1, ...timed.map(({ ms }) => ms));
  return (
    <ol class="phases">
      {timed.map(({ name, title = name, state, detail, ms, isTimed }) => (
        <li key={name} class={state} title={detail}>
          <div style={{ width: `${(100 * ms) / longestMs}%` }} />
          {title} <small>{state === 'done' && isTimed ? formatAge(ms) : state}</small>
        </li>
      ))}
    </ol>
  );
}

function Progress({ operator }: { readonly operator: OperatorRow }): VNode {
  const { id, phases, steps, stepsDone, currentStep, finishedUnixMs, trouble, cancelable } = operator;
  const { nowMs } = useCluster();
  return (
    <div class="progress">
      {phases.length > 1 && <Phases phases={phases} endMs={finishedUnixMs ?? nowMs} />}
      {finishedUnixMs === undefined && (
        <div class="tools">
          <progress aria-label="Steps done" max={steps} value={stepsDone} />
          <small>
            {stepsDone} of {steps} steps{currentStep && `, now: ${currentStep}`}
          </small>
          {cancelable ? (
            <Action name="cancel" values={{ operator: id }} />
          ) : (
            <small>The stores will finish it or roll it back.</small>
          )}
        </div>
      )}
      {trouble !== '' && (
        <p class="trouble">
          <Linked text={trouble} />
        </p>
      )}
    </div>
  );
}

export function ChangeList({ changes, empty }: Readonly<{ changes: readonly Change[]; empty?: string }>): VNode {
  const [count, setCount] = useState(PAGE);
  const { nowMs } = useCluster();
  if (changes.length === 0) {
    return <Empty>{empty}</Empty>;
  }
  return (
    <>
      <ol class="changes">
        {changes.slice(0, count).map(({ key, kind, unixMs, what, why, operator }) => (
          <li key={key} class={`kind-${kind}`}>
            <time>{clockText(unixMs)}</time>
            <b>{kind}</b>
            <div class="what">
              {operator ? <a href={linkTo('operator', { id: operator.id })}>{what}</a> : <Linked text={what} />}
              <small>{why}</small>
            </div>
            {operator && (
              <>
                <Progress operator={operator} />
                <span class="end">
                  <small>{formatAge(Math.max(0, (operator.finishedUnixMs ?? nowMs) - unixMs))}</small>{' '}
                  <Badge word={operator.status} />
                </span>
              </>
            )}
          </li>
        ))}
      </ol>
      {changes.length > count && (
        <button type="button" onClick={() => setCount(count + PAGE)}>
          Show more of {changes.length}
        </button>
      )}
    </>
  );
}
