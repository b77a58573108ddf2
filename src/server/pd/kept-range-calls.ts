/** The calls that keep, list and release the boundaries of key ranges. */
import { copyBytes } from '../../base/bytes.ts';
import type { KeptRange as WireKeptRange } from '../../gen/braid/admin/v1/admin.ts';
import type { KeptRange } from '../../pd/cluster/kept-ranges.ts';
import { keepRange, listKeptRanges, releaseRange } from '../../pd/documents/kept-range-manager.ts';
import type { ServiceBuilder } from '../../rpc/service-builder.ts';
import { adminMethods } from '../../rpc/services/admin.ts';
import { refusalToWire } from './admin-wire.ts';
import { authorOf } from './author.ts';
import type { ServiceContext } from './context.ts';

function keptToWire({ range, untilWallMs, ...rest }: KeptRange): WireKeptRange {
  return { ...rest, ...range, untilUnixMs: untilWallMs };
}

export function addKeptRangeCalls(builder: ServiceBuilder, context: ServiceContext): void {
  const { node } = context;
  builder
    .unary(adminMethods.keepRange, async ({ header, name, start, end, forMs }, call) => {
      context.check(header, call);
      const range = { start: copyBytes(start), end: copyBytes(end) };
      const result = await keepRange(node, { name, range, forMs }, authorOf(header, call));
      return result.type === 'ok' ? { kept: keptToWire(result.value) } : { refusal: refusalToWire(result.refusal) };
    })
    .unary(adminMethods.listKeptRanges, ({ header }, call) => {
      context.check(header, call);
      return { ranges: listKeptRanges(node).map(keptToWire) };
    })
    .unary(adminMethods.releaseRange, async ({ header, name }, call) => {
      context.check(header, call);
      return { changed: await releaseRange(node, name, authorOf(header, call)) };
    });
}
