/** The placement service itself: members, schedulers, rules and settings, and what its codes mean. */
import type { VNode } from 'preact';
import { Action, duration } from '../parts/action.tsx';
import { Look, Looks } from '../parts/output.tsx';
import { parameter } from '../route.ts';

export const Placement = (): VNode => (
  <Looks
    values={{ kind: 'config', name: 'placement' }}
    cards={[
      { title: 'Members', look: 'members' },
      { title: 'Checkers and schedulers', look: 'schedulers', links: { name: 'scheduler' } },
      { title: 'Rules', look: 'rules' },
      { title: 'Settings', look: 'document' },
    ]}
  />
);

export function Scheduler(): VNode {
  const values = { name: parameter('id') };
  return (
    <>
      <div class="tools">
        <Action name="pauseScheduler" values={values} fields={[duration()]} />
        <Action name="resumeScheduler" values={values} />
      </div>
      <Look title="Status and scores" look="explainScheduler" values={values} />
    </>
  );
}

export const Code = (): VNode => <Look title="Explanation" look="explainCode" values={{ name: parameter('id') }} />;
