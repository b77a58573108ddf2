/** Arithmetic on the record that says how far a region's log is applied. Values are immutable. */
import { assert, InvariantError } from '../../base/assert.ts';
import type { ApplyState } from '../../codec/store-record.ts';
import type { Revision } from '../../meta/revision.ts';

/** After executing the entry at (`index`, `term`), which must follow the last one without a gap. */
export function advance(state: ApplyState, index: number, term: number, maxRevision: Revision): ApplyState {
  if (index !== state.appliedIndex + 1 || term < state.appliedTerm) {
    // Once per entry: the details are built only when they are needed.
    throw new InvariantError('applied entries must follow each other', {
      index,
      term,
      appliedIndex: state.appliedIndex,
      appliedTerm: state.appliedTerm,
    });
  }
  return {
    appliedIndex: index,
    appliedTerm: term,
    commitIndex: state.commitIndex,
    commitTerm: state.commitTerm,
    truncatedIndex: state.truncatedIndex,
    truncatedTerm: state.truncatedTerm,
    maxRevision,
  };
}

/**
 * With the commit position a task of the peer FSM brought along. After a restart the log is handed over again in
 * smaller pieces, whose positions may lie below the one on disk; that one stays until they pass it.
 */
export function withCommit(state: ApplyState, index: number, term: number): ApplyState {
  // No spread: its copies have shapes of their own, which slows down everybody who reads them.
  const { appliedIndex, appliedTerm, truncatedIndex, truncatedTerm, maxRevision } = state;
  return index > state.commitIndex
    ? { appliedIndex, appliedTerm, commitIndex: index, commitTerm: term, truncatedIndex, truncatedTerm, maxRevision }
    : state;
}

/** After compacting the log up to and including `index`. */
export function truncate(state: ApplyState, index: number, term: number): ApplyState {
  assert(index > state.truncatedIndex && index <= state.appliedIndex, 'log compacted outside its applied part', {
    index,
    truncatedIndex: state.truncatedIndex,
    appliedIndex: state.appliedIndex,
  });
  return { ...state, truncatedIndex: index, truncatedTerm: term };
}
