/** UnsafeDestroyRange names no region. It concerns every region of which this store has a replica. */
import { intersectRanges, isEmptyRange } from '../../../base/key-range.ts';
import { briefOf } from '../../../client/core/errors.ts';
import { NO_CONTEXT } from '../request-context.ts';
import type { Handler } from '../call.ts';

export const destroyRange: Handler<'UnsafeDestroyRange'> = ({ access, backend }, request, call, respond, fail) => {
  const range = { start: request.startKey, end: request.endKey };
  // Clients name no store, but the cluster and the API version must still be checked.
  const context = {
    ...(request.context ?? NO_CONTEXT),
    peer: { id: 0, storeId: access.storeId, role: 0 as const, isWitness: false },
  };
  const problem = isEmptyRange(range) ? 'the start of the range is not before its end' : undefined;
  if (!access.refuse(context, '', fail) && !access.refuseText(problem, fail)) {
    const parts = [...(backend.regionsIn?.(range) ?? [])].flatMap(
      (region) => intersectRanges(range, region.range) ?? [],
    );
    const gone = new AbortController();
    const forget = call.client.onGone(() => gone.abort());
    backend.txn
      .destroyRanges(parts, gone.signal)
      .finally(forget)
      .then(
        () => respond({ error: '' }),
        (cause: unknown) =>
          fail(undefined, `the range was not completely destroyed, so repeat the call: ${briefOf(cause)}`),
      );
  }
};
