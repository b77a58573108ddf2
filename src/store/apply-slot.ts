/**
 * The applier of one region and its mail. One that has nothing to do is given up, and made anew for the next task: that takes
 * less time than to fetch its objects from memory, and a sixth of the space.
 */
import { assert } from '../base/assert.ts';
import { NO_ITEMS, withItem } from '../base/short-list.ts';
import { ApplyFsm } from '../region/apply-fsm.ts';
import type { ApplyRegistration, StoreContext } from '../region/context.ts';
import type { ApplyTask } from '../region/messages.ts';

export class ApplySlot {
  readonly #ctx: StoreContext;
  #fsm: ApplyFsm | undefined;
  #rest: ApplyRegistration | undefined;
  #mailbox: readonly ApplyTask[] = NO_ITEMS;

  constructor(ctx: StoreContext, registration: ApplyRegistration) {
    this.#ctx = ctx;
    this.#fsm = new ApplyFsm(ctx, registration);
    this.restIfIdle();
  }

  /** Undefined while it rests: all that it has executed is on disk then. */
  get busy(): ApplyFsm | undefined {
    return this.#fsm;
  }

  get fsm(): ApplyFsm {
    if (this.#fsm === undefined) {
      assert(this.#rest !== undefined, 'an applier neither works nor rests');
      this.#fsm = new ApplyFsm(this.#ctx, this.#rest);
    }
    return this.#fsm;
  }

  /** @returns whether it is the only mail */
  post(task: ApplyTask): boolean {
    this.#mailbox = withItem(this.#mailbox, task);
    return this.#mailbox.length === 1;
  }

  takeTasks(): readonly ApplyTask[] {
    const tasks = this.#mailbox;
    this.#mailbox = NO_ITEMS;
    return tasks;
  }

  restIfIdle(): void {
    this.#rest = this.fsm.rest;
    if (this.#rest !== undefined) {
      this.#fsm = undefined;
    }
  }
}
