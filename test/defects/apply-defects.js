/** Planted defects of commands that wait; see `sim-defects.js`. */

const LIST = [
  {
    name: 'batch-taken-before-a-wait',
    file: 'src/region/merge/execute.ts',
    find: '  yield* durable(input);\n  askToCatchUp(',
    replace: '  input = { ...input, batch: input.batch };\n  yield* durable(input);\n  askToCatchUp(',
  },
  {
    name: 'write-unchecked-after-a-wait',
    file: 'src/region/apply/entries.ts',
    find: 'applier.readAheadIndex = write.entry.index + next.length;',
    replace: 'return writeNow(applier, write);',
  },
  {
    name: 'stopped-applier-resumes',
    file: 'src/region/apply/apply-fsm.ts',
    find: "this.#state = { type: 'stopped' };",
    replace: "if (outcome === REGION_REMOVED || this.#state.type !== 'waiting') this.#state = { type: 'stopped' };",
  },
];

const TEST = 'test/unit/region/apply-waits.test.ts';

export const APPLY_DEFECTS = LIST.map((defect) => ({ room: 'apply', profile: 'merge-storm', test: TEST, ...defect }));
