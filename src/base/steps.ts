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

const FINISHED: Steps<void> = visitInSteps([], () => {});

/** The caller must run the result immediately. A list that fits into one step is visited without a generator. */
export function forEachInSteps<T>(items: readonly T[], visit: (item: T) => void): Steps<void> {
  if (items.length > STEP_ITEMS) {
    return visitInSteps(items, visit);
  }
  items.forEach(visit);
  return FINISHED;
}

function* visitInSteps<T>(items: readonly T[], visit: (item: T) => void): Steps<void> {
  for (let i = 0; i < items.length; i++) {
    if (i > 0 && i % STEP_ITEMS === 0) {
      yield;
    }
    visit(items[i] as T);
  }
}
