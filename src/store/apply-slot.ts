/** The apply side of one region: its pipeline, its FSM and the FSM's mailbox. */
import { NO_ITEMS, withItem } from '../base/short-list.ts';
import { Applier } from '../region/apply/applier.ts';
import { ApplyFsm } from '../region/apply/apply-fsm.ts';
import { Pipeline } from '../region/apply/pipeline.ts';
import type { ApplyRegistration, StoreContext } from '../region/context.ts';
import type { ApplyTask } from '../region/messages.ts';

export class ApplySlot {
  readonly pipeline: Pipeline;
  readonly fsm: ApplyFsm;
  #mailbox: readonly ApplyTask[] = NO_ITEMS;

  constructor(ctx: StoreContext, registration: ApplyRegistration) {
    this.pipeline = new Pipeline(ctx, registration.region.id, registration.applyState);
    this.fsm = new ApplyFsm(new Applier(ctx, registration, this.pipeline));
  }

  /** Whether the fast path may borrow the pipeline. */
  get canLend(): boolean {
    return this.#mailbox.length === 0 && this.fsm.isIdle && this.pipeline.canLend;
  }

  /** Returns whether the mailbox was empty. */
  post(task: ApplyTask): boolean {
    this.#mailbox = withItem(this.#mailbox, task);
    return this.#mailbox.length === 1;
  }

  takeTasks(): readonly ApplyTask[] {
    const tasks = this.#mailbox;
    this.#mailbox = NO_ITEMS;
    return tasks;
  }
}
