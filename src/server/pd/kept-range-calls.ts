/** The calls that keep, list and release the boundaries of key ranges. */
import { copyBytes } from '../../base/bytes.ts';
import type { KeptRange as WireKeptRange } from '../../gen/braid/admin/v1/admin.ts';
import type { KeptRange } from '../../pd/cluster/kept-ranges.ts';
import { keepRange, listKeptRanges, releaseRange } from '../../pd/documents/kept-range-manager.ts';
import { adminMethods } from '../../rpc/services/admin.ts';
import { refusalToWire } from './admin-wire.ts';
import { authorOf } from './author.ts';
import type { LeaderServiceBuilder, ServiceContext } from './context.ts';

function keptToWire({ range, untilWallMs, ...rest }: KeptRange): WireKeptRange {
  return { ...rest, ...range, untilUnixMs: untilWallMs };
}

export function addKeptRangeCalls(builder: LeaderServiceBuilder, context: ServiceContext): void {
  const { node } = context;
  builder
    .checked(adminMethods.keepRange, async ({ header, name, start, end, forMs }, call) => {
      const range = { start: copyBytes(start), end: copyBytes(end) };
      const result = await keepRange(node, { name, range, forMs }, authorOf(header, call));
      return result.type === 'ok' ? { kept: keptToWire(result.value) } : { refusal: refusalToWire(result.refusal) };
    })
    .checked(adminMethods.listKeptRanges, () => ({ ranges: listKeptRanges(node).map(keptToWire) }))
    .checked(adminMethods.releaseRange, async ({ header, name }, call) => ({
      changed: await releaseRange(node, name, authorOf(header, call)),
    }));
}
