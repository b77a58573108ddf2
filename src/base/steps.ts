/** Synchronous work that can pause. Its caller decides whether the steps run in one turn of the event loop or in several. */

export type Steps<T> = Generator<void, T, void>;

/** The number of keys or records in one step. */
export const STEP_ITEMS = 128;

/** Runs all steps now. */
export function runSteps<T>(steps: Steps<T>): T {
  let step = steps.next();
  while (step.done !== true) {
    step = steps.next();
  }
  return step.value;
}

/** Whether work on a list must pause before the item at this position. */
export const beginsStep = (position: number): boolean => position > 0 && position % STEP_ITEMS === 0;
