/** Requests to keep and to release the boundaries of a key range. Each change is durable before it takes effect. */
import { formatRange, isEmptyRange, type KeyRange } from '../../base/key-range.ts';
import { KIB } from '../../base/units.ts';
import type { Author } from '../cluster/events.ts';
import { KEPT_RANGES_MAX, type KeptRange } from '../cluster/kept-ranges.ts';
import { PAUSE_MAX_MS } from '../cluster/pauses.ts';
import { isDocumentMaker } from './merge-phase.ts';
import type { LeaderContext } from '../leader-context.ts';
import type { Placement } from '../placement.ts';
import { ok, type Refusal, type Result, refuse, refused } from '../schedule/verdict.ts';

/** Hints show the name as an argument of a command, so it needs no quotes and is no flag. */
const NAME = /^\w[\w.-]{0,63}$/;
const KEY_BYTES_MAX: number = 8 * KIB;

export interface KeepRequest {
  readonly name: string;
  readonly range: KeyRange;
  readonly forMs: number;
}

const wallMsOf = ({ env }: LeaderContext): number => Math.max(0, Math.floor(env.clock.wallMs()));

/** A range that has ended stays in the state, without effect, until the next change. */
export const listKeptRanges = (node: LeaderContext): KeptRange[] =>
  node.log.state.keptRanges.filter(({ untilWallMs }) => untilWallMs > wallMsOf(node));

export async function keepRange(node: LeaderContext, request: KeepRequest, author: Author): Promise<Result<KeptRange>> {
  const { name, range, forMs } = request;
  const refusal = checkRequest(request);
  if (refusal !== undefined) {
    return refused(refusal);
  }
  const kept = { name, range, reason: author.reason, actor: author.actor, untilWallMs: wallMsOf(node) + forMs };
  const message = `the boundaries of ${formatRange(range)} are kept as ${name} for ${Math.ceil(forMs / 1_000)} s`;
  if (!(await write(node, kept, message, author))) {
    const limit = `the limit of ${KEPT_RANGES_MAX} kept ranges has been reached`;
    return refused(refuse('TooManyKeptRanges', limit, 'release some first; see braid ctl region kept'));
  }
  node.act(cancelMerges);
  return ok(kept);
}

/** Returns whether a range of this name was kept. */
export async function releaseRange(node: LeaderContext, name: string, author: Author): Promise<boolean> {
  const kept = listKeptRanges(node).find((one) => one.name === name);
  return kept !== undefined && write(node, { ...kept, untilWallMs: 0 }, `the kept range ${name} was released`, author);
}

function checkRequest({ name, range, forMs }: KeepRequest): Refusal | undefined {
  if (!NAME.test(name)) {
    const hint = 'give 1 to 64 letters, digits, "_", "." or "-", and do not begin with "." or "-"';
    return refuse('InvalidArgument', 'the name of the kept range is invalid', hint);
  }
  if (isEmptyRange(range) || Math.max(range.start.length, range.end.length) > KEY_BYTES_MAX) {
    const hint = `give an end that sorts after the start, and keys of at most ${KEY_BYTES_MAX} bytes`;
    return refuse('InvalidArgument', 'the range is empty, or a key is too long', hint);
  }
  const hint = `give between 1 ms and ${PAUSE_MAX_MS / 86_400_000} days`;
  return Number.isSafeInteger(forMs) && forMs > 0 && forMs <= PAUSE_MAX_MS
    ? undefined
    : refuse('InvalidArgument', 'the time for which to keep the range is too short or too long', hint);
}

async function write(node: LeaderContext, kept: KeptRange, message: string, author: Author): Promise<boolean> {
  const command = { type: 'keep-range', kept, wallMs: wallMsOf(node) } as const;
  const result = await node.auditor.change(command, [{ type: 'range-kept', message, ...author }]);
  node.placement.resources.keptRanges = node.log.state.keptRanges;
  return result.type === 'done';
}

/** A merge that passed its checks earlier may still be aligning for minutes. Documents merge in spite of kept ranges. */
function cancelMerges({ controller, resources }: Placement): void {
  for (const operator of [...controller.waiting(), ...controller.running()]) {
    const step = operator.steps.at(-1);
    const refusal = step?.type === 'merge-region' ? resources.keptReason(step.source, step.target) : undefined;
    if (refusal !== undefined && operator.isCancelable && !isDocumentMaker(operator.maker)) {
      controller.cancel(operator, { code: 'AdminStop', text: refusal.message, hint: refusal.hint });
    }
  }
}
