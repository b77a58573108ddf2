/** The parts that a region holds, as its leader tells them to the catalogue of the placement service. */
import { type ListedPart, tokenOf } from '../../meta/capture.ts';
import type { Region } from '../../meta/region.ts';
import { stopOnReadFailure } from '../jobs/engine-failure.ts';
import type { Replica } from '../replica.ts';
import { listParts } from '../../storage/history.ts';
import { historyOf } from './state.ts';

/** Of a region with more parts a report names the newest. */
const LISTED_MAX = 1_024;

/** Whatever opens or closes a part gives the replica another descriptor. */
export const isListed = (replica: Replica): boolean => historyOf(replica).listing?.of === replica.region;

/** Empty while they are not read yet. */
export const listedParts = (replica: Replica): readonly ListedPart[] =>
  isListed(replica) ? (historyOf(replica).listing?.parts ?? []) : [];

/** A recording is renewed: another descriptor, the same parts. */
export function carryListing(replica: Replica, renewed: Region): void {
  const { listing } = historyOf(replica);
  if (listing?.of === replica.region) {
    listing.of = renewed;
  }
}

/** Reads the list anew if it is outdated, and has it reported. */
export function keepListed(replica: Replica): void {
  const { ctx, region } = replica;
  if (region.capture === undefined || isListed(replica)) {
    return;
  }
  const history = historyOf(replica);
  const listing: typeof history.listing = { of: region, parts: [] };
  history.listing = listing;
  listParts(ctx.engine, region.range).then(
    (parts) => {
      listing.parts = parts
        .toSorted((a, b) => Number(a.openTs - b.openTs))
        .slice(-LISTED_MAX)
        .map(({ forgottenTs: _, parents, ...part }) => ({ ...part, parents: parents.map(tokenOf) }));
      ctx.router.toReplica(region.id, { type: 'pd-heartbeat-tick' });
    },
    (cause: unknown) => stopOnReadFailure(ctx, `the history of region ${region.id}`, cause),
  );
}
