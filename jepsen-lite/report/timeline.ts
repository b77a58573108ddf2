/** The operations on a key around the one that was answered wrongly. */
import { type Problem, showValue } from '../checker/problem.ts';
import { showList } from '../checker/transactions/versions.ts';
import type { Operation } from '../history.ts';
import { isRead } from '../perform.ts';
import type { NemesisEvent } from '../run/record.ts';
import { touches } from '../run/vacuity.ts';
import { keysOf } from '../workloads/keys.ts';
import { Frame, LEFT, RIGHT, rowLabel } from './frame.ts';
import { type Markup, markup } from './markup.ts';

const ROW = 17;
const NEIGHBOURS = 6;
const WRITES_BEFORE = 4;

function asked({ request }: Operation, key: string): string {
  if (request.f === 'cas') {
    return `cas ${showValue(request.expected)} to ${showValue(request.value)}`;
  }
  if (request.f === 'lists') {
    const steps = request.steps.filter((step) => step.key === key);
    return steps.map(({ append }) => (append === undefined ? 'read' : `append ${append}`)).join(', ') || 'other keys';
  }
  if (request.f === 'batch') {
    return `batch ${showValue(new Map(request.pairs).get(key) ?? null)}`;
  }
  return `${request.f} ${'value' in request ? showValue(request.value) : ''}${'element' in request ? request.element : ''}${'by' in request ? request.by : ''}`;
}

function answered({ request, outcome }: Operation, key: string): string {
  if (outcome.type !== 'ok') {
    return outcome.type === 'info' ? 'unknown' : 'refused';
  }
  const { response } = outcome;
  switch (response.f) {
    case 'done':
      return 'done';
    case 'get':
      return showValue(response.value);
    case 'cas':
      return response.swapped ? 'swapped' : `was ${showValue(response.actual)}`;
    case 'batch-get':
      return showValue(response.values[keysOf(request).indexOf(key)] ?? null);
    case 'scan':
      return showValue(new Map(response.rows).get(key) ?? null);
    case 'elements':
      return `${response.elements.length} elements`;
    case 'count':
      return String(response.count);
    case 'lists':
      return response.lists.map(showList).join(' ') || 'done';
    case 'transfer':
      return response.isDone ? 'done' : 'declined';
    case 'balances':
      return String(response.balances[keysOf(request).indexOf(key)]);
  }
}

/** The operations that the checker names, before it tells what else happened. */
export const accusedOf = ({ text }: Problem): number[] =>
  [...(text.split('Shortly before')[0] ?? '').matchAll(/#(\d+)/g)].map(([, i]) => Number(i));

export function timeline(
  problem: Problem,
  key: string,
  operations: readonly Operation[],
  faults: readonly NemesisEvent[],
): Markup {
  const accused = accusedOf(problem);
  const all = operations.filter(
    ({ i, request, outcome }) => accused.includes(i) || (outcome.type !== 'fail' && touches(request, key)),
  );
  const at = Math.max(
    0,
    all.findLastIndex(({ i }) => accused.includes(i)),
  );
  const writes = all
    .slice(0, at)
    .filter(({ request }) => !isRead(request))
    .slice(-WRITES_BEFORE);
  // Also the write of each value that the checker speaks of, however long ago it was.
  const words = new Set(problem.text.split('Shortly before')[0]?.match(/\bv\d+\b/g));
  const shown = all.filter(
    (one, n) =>
      Math.abs(n - at) <= NEIGHBOURS ||
      accused.includes(one.i) ||
      writes.includes(one) ||
      words.has(asked(one, key).split(' ').at(-1) ?? ''),
  );
  if (shown.length === 0) {
    return markup`<p>No client has asked for this key.</p>`;
  }
  const times = shown.flatMap(({ callNs, returnNs }) => [callNs / 1e6, returnNs / 1e6]).filter(Number.isFinite);
  const frame = new Frame(Math.min(...times), Math.max(...times), faults);
  const rows = shown.map((operation, n) => {
    const { i, process, callNs, returnNs, outcome, at: way } = operation;
    const title = `${asked(operation, key)} → ${answered(operation, key)}${way === undefined ? '' : ` (${way})`}`;
    const style = accused.includes(i) ? 'wrong' : outcome.type;
    const x = frame.x(callNs / 1e6);
    const isLate = x > (LEFT + RIGHT) / 2;
    return markup`${rowLabel(n * ROW + 7, `#${i}, process ${process}`)}${frame.box({ fromMs: callNs / 1e6, toMs: returnNs / 1e6, y: n * ROW, height: ROW - 3, style, title })}<text class="${style === 'wrong' && style}" x="${x + (isLate ? -6 : 6)}" y="${n * ROW + 11}" text-anchor="${isLate ? 'end' : 'start'}">${title}</text>`;
  });
  return frame.draw(`Operations on ${key}`, shown.length * ROW, rows);
}
