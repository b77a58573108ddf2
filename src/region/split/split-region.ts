/**
 * How a split changes the region: a pure function of descriptor and command. The proposer does not need it; every replica
 * runs it when the command is applied, and must come to the same bytes.
 */
import { compareBytes, escapeKey } from '../../base/bytes.ts';
import { peerId, regionId } from '../../base/ids.ts';
import { isBeforeEnd } from '../../base/key-range.ts';
import type { SplitChild } from '../../codec/command.ts';
import type { Region } from '../../meta/region.ts';
import { type Refused, refused } from '../refusal.ts';
import { versioningOfPart } from '../../meta/versioning.ts';

export type SplitResult =
  | {
      readonly type: 'ok';
      /** The part that keeps id and log: the rightmost one. */
      readonly derived: Region;
      /** All parts in key order, the derived one last. */
      readonly regions: readonly Region[];
    }
  | Refused;

/**
 * Splits a region. Every part gets the parent's version plus the number of new regions; new parts copy the parent's
 * peers in order, with their own ids and the same roles.
 */
export function splitRegion(region: Region, children: readonly SplitChild[]): SplitResult {
  if (children.length === 0) {
    return refused('NoSplitKeys', 'a split needs at least one key');
  }
  const ids = new Set<number>([region.id]);
  let previous = region.range.start;
  for (const child of children) {
    const key = child.splitKey;
    if (compareBytes(key, previous) <= 0) {
      return previous === region.range.start
        ? refused('SplitKeyOutOfRange', `split key ${escapeKey(key)} is not after the start of region ${region.id}`)
        : refused('SplitKeysNotIncreasing', `split key ${escapeKey(key)} does not follow ${escapeKey(previous)}`);
    }
    if (!isBeforeEnd(key, region.range.end)) {
      return refused('SplitKeyOutOfRange', `split key ${escapeKey(key)} is not before the end of region ${region.id}`);
    }
    if (child.newPeerIds.length !== region.peers.length) {
      return refused(
        'PeerCountMismatch',
        `${child.newPeerIds.length} peer ids were given for the ${region.peers.length} peers of region ${region.id}`,
      );
    }
    if (ids.has(child.newRegionId)) {
      return refused('DuplicateRegionId', `region id ${child.newRegionId} is used twice`);
    }
    ids.add(child.newRegionId);
    previous = key;
  }
  const epoch = { confVer: region.epoch.confVer, version: region.epoch.version + children.length };
  // Nobody has counted the parts.
  const shared = region.maintenance === undefined ? {} : { maintenance: { ...region.maintenance, keysAtStart: 0 } };
  let start = region.range.start;
  const regions: Region[] = children.map((child) => {
    const part: Region = {
      ...shared,
      id: regionId(child.newRegionId),
      range: { start, end: child.splitKey },
      epoch,
      peers: region.peers.map((peer, i) => ({ ...peer, id: peerId(child.newPeerIds[i] as number) })),
    };
    start = child.splitKey;
    return part;
  });
  regions.push({ ...region, ...shared, range: { start, end: region.range.end }, epoch });
  const { versioning } = region;
  const parts =
    versioning === undefined
      ? regions
      : regions.map((part) => ({ ...part, versioning: versioningOfPart(versioning, part.range) }));
  return { type: 'ok', derived: parts.at(-1) as Region, regions: parts };
}
