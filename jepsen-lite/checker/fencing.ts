/** The fencing tokens of the writes that a lock has guarded must increase. `list.ts` checks that none of those writes is lost. */
import type { Operation } from '../history.ts';
import type { Problem } from './problem.ts';

/** A guarded element of a list has this prefix, then the token, a colon and a unique text. */
export const FENCED = 'token:';

export function checkFencing(operations: readonly Operation[], problems: Problem[]): void {
  for (const { request, outcome } of operations) {
    if (request.f === 'read-list' && outcome.type === 'ok' && outcome.response.f === 'elements') {
      const fenced = outcome.response.elements.filter((element) => element.startsWith(FENCED));
      const tokens = fenced.map((element) => BigInt(element.split(':')[1] ?? 0));
      const at = tokens.findIndex((token, i) => i > 0 && token <= (tokens[i - 1] as bigint));
      if (at > 0) {
        problems.push({
          promise: 'fencing',
          key: request.key,
          text: `${fenced[at]} was written after ${fenced[at - 1]}`,
        });
        return;
      }
    }
  }
}
