/**
 * A range holds at most one key, because a claim writes only after it has found the range empty. Two claims write different
 * keys, so only the validation of the scanned range keeps them apart.
 */
import type { Operation, RangeTransaction } from '../../history.ts';
import { groupBy, type Problem } from '../problem.ts';

type RangeOperation = Operation & { readonly request: RangeTransaction };

const KINDS: ReadonlySet<string> = new Set(['claim', 'release', 'inspect', 'clear']);

const foundBy = ({ outcome }: Operation): readonly string[] | undefined =>
  outcome.type === 'ok' && outcome.response.f === 'elements' ? outcome.response.elements : undefined;

/** Returns the text of the first problem in one range. The operations are in the order of their calls. */
function problemIn(operations: readonly RangeOperation[]): string | undefined {
  const claims = new Map<string, RangeOperation>();
  const releases = new Map<string, RangeOperation>();
  for (const operation of operations) {
    const { request, i } = operation;
    const [element, second] = foundBy(operation) ?? [];
    if (second !== undefined) {
      return `#${i} found both ${element} and ${second}`;
    }
    if (request.f === 'claim') {
      claims.set(request.element, operation);
    } else if (request.f === 'release' && element !== undefined) {
      if (releases.has(element)) {
        return `both #${releases.get(element)?.i} and #${i} released ${element}`;
      }
      releases.set(element, operation);
    }
  }
  return problemOfViews(operations, claims, releases);
}

function problemOfViews(
  operations: readonly RangeOperation[],
  claims: ReadonlyMap<string, RangeOperation>,
  releases: ReadonlyMap<string, RangeOperation>,
): string | undefined {
  const wins = [...claims].filter(([, claim]) => foundBy(claim)?.length === 0);
  wins.sort(([, a], [, b]) => a.returnNs - b.returnNs);
  // These may have removed any element, because their answers do not say which.
  const blindRemovals = operations.filter(
    ({ request, outcome }) =>
      (request.f === 'clear' && outcome.type !== 'fail') || (request.f === 'release' && outcome.type === 'info'),
  );
  let winCount = 0;
  for (const view of operations) {
    const found = foundBy(view);
    if (found === undefined) {
      continue;
    }
    const [element] = found;
    if (element !== undefined) {
      const claim = claims.get(element);
      if (claim === undefined || claim.outcome.type === 'fail' || (foundBy(claim)?.length ?? 0) > 0) {
        return `#${view.i} found ${element}, which ${claim === undefined ? 'nobody wrote' : `#${claim.i} did not write`}`;
      }
      if ((releases.get(element)?.returnNs ?? Infinity) < view.callNs) {
        return `#${view.i} found ${element} after #${releases.get(element)?.i} had released it`;
      }
    }
    while ((wins[winCount]?.[1].returnNs ?? Infinity) < view.callNs) {
      winCount++;
    }
    const [held, holder] = wins[winCount - 1] ?? [];
    if (held === undefined || holder === undefined || held === element) {
      continue;
    }
    const mayHaveRemoved = (removal: Operation | undefined): boolean =>
      removal !== undefined && removal.callNs <= view.returnNs && removal.returnNs >= holder.callNs;
    if (!mayHaveRemoved(releases.get(held)) && !blindRemovals.some(mayHaveRemoved)) {
      return `#${view.i} did not find ${held}, which #${holder.i} had written and nobody had removed`;
    }
  }
  return undefined;
}

export function checkPhantoms(operations: readonly Operation[], problems: Problem[]): void {
  const all = operations.filter((operation): operation is RangeOperation => KINDS.has(operation.request.f));
  for (const [start, ofRange] of groupBy(all, ({ request }) => request.start)) {
    const text = problemIn(ofRange);
    if (text !== undefined) {
      problems.push({ promise: 'phantom', key: start, text: `in the range from ${start}, ${text}` });
    }
  }
}
