/** From a replica and its applier to a deputy, and back. Neither way waits for anything. */
import { NO_ITEMS, withItem } from '../../base/short-list.ts';
import { STAMPED_LEVEL } from '../../codec/command.ts';
import type { Legacy } from '../apply-fsm.ts';
import { isOwnMaster } from '../maintenance/gate.ts';
import { serveOnceApplied } from '../read/read.ts';
import type { Replica } from '../replica.ts';
import { countBytesRead, countKeysRead, countWritten } from '../report/heartbeat.ts';
import { WriteBuffer } from '../write/buffer.ts';
import { Deputy, type Slip, slipOf, type Unwritten } from './deputy.ts';
import { blindWriteOf, writeSoon } from './effects.ts';
import { BYTES_MAX, ENTRIES_MAX } from './room.ts';

/** Nothing is under way but writes, and those need nothing but to be stored. */
function isFit(replica: Replica, { rest, applyState }: Legacy): boolean {
  const { node, region, appliedIndex } = replica;
  return (
    replica.isActive &&
    replica.isInitialized &&
    replica.fence === undefined &&
    replica.snapshots.installing.type === 'none' &&
    !replica.isMerging &&
    !replica.isSplitting &&
    replica.held.count === 0 &&
    replica.reads.pending.length === 0 &&
    replica.ctx.cluster.featureLevel >= STAMPED_LEVEL &&
    region.capture === undefined &&
    isOwnMaster(region) &&
    rest.applyState.appliedIndex === appliedIndex &&
    applyState.appliedIndex === replica.progress.handedTo &&
    node.lastIndex - appliedIndex < ENTRIES_MAX &&
    replica.driver.isOnlyAppending &&
    node.isSteady
  );
}

/** Undefined unless a leader has proposed them all as blind writes. Commands of any other kind have work to do when they commit. */
function slipsOf(replica: Replica): readonly Slip[] | undefined {
  const { node, progress, proposals, region, isLeader } = replica;
  const count = node.lastIndex - progress.handedTo;
  const entries = node.slice(progress.handedTo + 1, node.lastIndex + 1, BYTES_MAX);
  if (entries.length !== count || proposals.count !== (isLeader ? count : 0)) {
    return undefined;
  }
  let slips: readonly Slip[] = NO_ITEMS;
  for (const entry of entries) {
    const proposal = proposals.all[slips.length];
    const isOwn = proposal?.index === entry.index && proposal.term === entry.term;
    const command = isOwn ? blindWriteOf(entry, region) : undefined;
    if (isLeader && command === undefined) {
      return undefined;
    }
    slips = withItem(slips, isLeader ? { entry, command, proposal } : slipOf(entry));
  }
  return slips;
}

function unwrittenOf({ ctx }: Replica, { rest, applyState, unwritten }: Legacy): Unwritten | undefined {
  if (applyState.appliedIndex === rest.applyState.appliedIndex) {
    return undefined;
  }
  const writes = new WriteBuffer(ctx.engine);
  unwritten.forEach((each) => writes.takeOver(each));
  return { writes, applyState };
}

/** Who could take the replica's place. Nothing has changed until {@link install}. */
export function candidateFor(replica: Replica, legacy: Legacy): Deputy | undefined {
  const leader = isFit(replica, legacy) ? replica.leaderPeer() : undefined;
  const slips = leader && slipsOf(replica);
  return leader && slips && new Deputy(replica, leader, slips, unwrittenOf(replica, legacy));
}

/**
 * The deputy has to append at once: when that is durable so is all that the replica was still writing, whose 'persisted' therefore
 * means nothing any more.
 */
export function install(deputy: Deputy): void {
  deputy.replica.driver.abandon();
  deputy.replica.proposals.takeAll();
  writeSoon(deputy);
}

/** Brings the replica up to date, for whoever looks at it. The deputy goes on. */
export function inform(deputy: Deputy): void {
  const { replica, term, last, stored, committed, durable, others, sentCommit } = deputy;
  const tail = deputy.slips.map(({ entry }) => entry);
  const unstable = tail.filter(({ index }) => index > stored);
  const executed = deputy.applyState.appliedIndex;
  replica.storage.noteAppended(deputy.raftState, tail, deputy.logBytes);
  replica.storage.applyState = durable;
  replica.node.passStretch({
    term,
    last,
    unstable,
    committed,
    executed,
    applied: durable.appliedIndex,
    others,
    sentCommit,
  });
  replica.progress.passTo(executed);
  replica.size.noteWritten(deputy.bytesWritten, deputy.keysDeleted);
  if (deputy.leads) {
    replica.progress.commit(committed);
    countWritten(replica, deputy.keysWritten, deputy.bytesWritten);
    countKeysRead(replica, deputy.keysRead);
    countBytesRead(replica, deputy.bytesRead);
  }
  deputy.logBytes = 0;
  deputy.keysWritten = 0;
  deputy.keysDeleted = 0;
  deputy.bytesWritten = 0;
  deputy.keysRead = 0;
  deputy.bytesRead = 0;
}

/** The replica waits for whatever the deputy waited for. What is executed and not written is for its applier to take over. */
export function dismiss(deputy: Deputy): void {
  const { replica, applyState, durable } = deputy;
  inform(deputy);
  deputy.isOver = true;
  if (deputy.stored < deputy.last) {
    deputy.readyNumber = replica.driver.afterStretch();
  }
  if (applyState.appliedIndex > durable.appliedIndex) {
    replica.progress.passTo(applyState.appliedIndex, replica.node.whenApplied());
  }
  for (const { proposal } of deputy.slips) {
    if (proposal !== undefined) {
      replica.proposals.add(proposal);
    }
  }
  for (const { request, index } of deputy.reads) {
    serveOnceApplied(replica, request, index);
  }
  for (const { id } of deputy.others) {
    replica.contacts.noteHeard(id, Math.max(deputy.awaitedFromMs, replica.contacts.heardMs(id) ?? 0));
  }
}
