/**
 * The applier of one region and its mail. One that has nothing to do is given up, and made anew for the next task: that takes
 * less time than to fetch its objects from memory, and a sixth of the space.
 */
import { assert } from '../base/assert.ts';
import { NO_ITEMS, withItem } from '../base/short-list.ts';
import type { ApplyState } from '../codec/store-record.ts';
import { ApplyFsm, type ApplyRest, type ApplierState } from '../region/apply/apply-fsm.ts';
import type { ApplyRegistration, StoreContext } from '../region/context.ts';
import type { ApplyTask } from '../region/messages.ts';
import type { WriteBuffer } from '../storage/values.ts';

export class ApplySlot {
  readonly #ctx: StoreContext;
  #fsm: ApplyFsm | undefined;
  #rest: ApplyRest | undefined;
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

  /** The state for a hand-over to the fast path. It is undefined while the applier has other work. */
  get handOverState(): ApplierState | undefined {
    const rest = this.#rest;
    if (this.#mailbox.length > 0) {
      return undefined;
    }
    return this.#fsm === undefined
      ? rest && { rest, applyState: rest.applyState, unwritten: NO_ITEMS }
      : this.#fsm.handOverState;
  }

  /** The fast path takes over. */
  giveUp({ rest }: ApplierState): void {
    this.#fsm?.giveUp();
    this.#fsm = undefined;
    this.#rest = rest;
  }

  /** Takes over from the fast path. The apply state on the disk is `durable`. */
  resume(durable: ApplyState, applyState: ApplyState, unwritten: readonly WriteBuffer[]): void {
    assert(this.#fsm === undefined && this.#rest !== undefined, 'an applier runs while the fast path is active');
    const { peerId, region, isMerging, hash, recording } = this.#rest;
    const rest = { peerId, region, applyState: durable, isMerging, recording };
    this.#rest = hash === undefined ? rest : { ...rest, hash };
    if (applyState.appliedIndex > durable.appliedIndex) {
      this.fsm.takeOver(unwritten, applyState);
    }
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
