/** The regions and stores that are paused or draining, at whose request, and the action that ends it. */
import type { VNode } from 'preact';
import { Action } from '../parts/action.tsx';
import { Look } from '../parts/output.tsx';

export const Maintenance = (): VNode => (
  <Look
    title="In maintenance"
    look="maintenance"
    empty="No region or store is in maintenance. Select one to pause or drain it."
    legend="A draining region refuses puts, and serves reads and deletes. A paused region refuses reads and writes. An unavailable region also takes part in no snapshots, splits or merges."
    action={({ region, store = '', state }) =>
      region ? (
        <Action name="resumeRegion" values={{ region }} />
      ) : (
        <Action name={state === 'draining' ? 'cancelRemoval' : 'resumeStore'} values={{ store }} />
      )
    }
  />
);
