/** Planted defects that `npm run jepsen` uses besides those of the simulator, most of them below its disks and links. */

const defect = (name, file, find, replace) => ({ name, edits: [{ file, find, replace }] });

export const JEPSEN_DEFECTS = [
  defect(
    'acknowledged-before-synced',
    'src/store/writer.ts',
    'engine.write(batch, order).then(',
    'Promise.race([engine.write(batch, order), ...(batch.isAppend ? [undefined] : [])]).then(',
  ),
  defect('journal-not-synced', 'src/env/real/real-files.ts', 'constants.O_DSYNC', '0'),
  defect(
    'lease-on-the-wall-clock',
    'src/raft/lease.ts',
    'return monoMs + this.#gainedMs;',
    'return this.#clock.wallMs();',
  ),
  defect(
    'applied-index-saved-alone',
    'src/region/apply/pipeline.ts',
    'const open = this.#open;',
    'const early = this.#ctx.engine.createBatch(); applyStates.put(early, this.#regionId, flight.after); this.#ctx.write(early, () => {}); const open = this.#open;',
  ),
  defect(
    'restart-forgets-revisions',
    'src/store/load.ts',
    'applyStates.read(engine, region);',
    '{ ...applyStates.read(engine, region), maxRevision: 0n };',
  ),
  defect(
    'merged-range-not-stored',
    'src/region/merge/execute.ts',
    'putNormal(batch, region);\n  for (const before of [target,',
    'putNormal(batch, { ...region, range: target.range });\n  for (const before of [target,',
  ),
  defect(
    'rollback-not-stored',
    'src/region/merge/execute.ts',
    'rollbackMergeRegion(input.region);\n  putNormal(batch, region);',
    'rollbackMergeRegion(input.region);',
  ),
  defect('frames-unchecked', 'src/rpc/checksummed.ts', '  return bytes;', '  return body;'),
  defect(
    'rollback-votes-outlive-their-attempt',
    'src/region/merge/rollback.ts',
    ' || replica.merge.pending?.commit !== commit',
    '',
  ),
];
