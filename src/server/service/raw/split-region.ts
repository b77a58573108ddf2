/** Splits a region at keys that a client names. Transactional clients send plain keys too, but expect encoded boundaries. */
import { compareBytes } from '../../../base/bytes.ts';
import { encodeErrorBoundaries, withEncodedBoundaries } from '../../../codec/encoded-key.ts';
import { toWireRegionError } from '../../../codec/error-wire.ts';
import { toWireRegion } from '../../../codec/meta-wire.ts';
import { headerOf, NO_CONTEXT } from '../request-context.ts';
import type { Handler } from '../call.ts';

export const splitRegion: Handler<'SplitRegion'> = ({ access, backend }, request, _call, respond, fail) => {
  const { context } = request;
  const given = request.splitKeys.length > 0 ? request.splitKeys : [request.splitKey];
  const keys = [...given]
    .sort(compareBytes)
    .filter((key, i, all) => i === 0 || compareBytes(key, all[i - 1] as Uint8Array) !== 0);
  if (access.refuseText(keys.some((key) => key.length === 0) ? 'a split key is empty' : undefined, fail)) {
    return;
  }
  const { regionId, epoch } = headerOf(context ?? NO_CONTEXT, 0, undefined);
  backend.admin({
    regionId,
    epoch,
    body: { type: 'split', keys },
    respond: (outcome) => {
      switch (outcome.type) {
        case 'ok': {
          const plain = outcome.regions.map(toWireRegion);
          const regions = request.isRawKv ? plain : plain.map(withEncodedBoundaries);
          respond({ regions, left: regions[0], right: regions[regions.length - 1], errors: [] });
          return;
        }
        case 'refused': {
          const error = toWireRegionError(outcome.error);
          fail(request.isRawKv ? error : encodeErrorBoundaries(error), '');
          return;
        }
        case 'rejected':
          fail(undefined, `${outcome.refusal.code}: ${outcome.refusal.message}`);
      }
    },
  });
};
