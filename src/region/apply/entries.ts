/** Applies committed entries in log order: it decodes each one, checks its epoch, and dispatches it. */
import { assert } from '../../base/assert.ts';
import { NO_ITEMS, withoutFirst } from '../../base/short-list.ts';
import type { AdminEnvelope, RaftCommand, WriteCommand } from '../../codec/command.ts';
import type { FailpointName } from '../../env/failpoint-names.ts';
import { NO_REVISION } from '../../meta/revision.ts';
import type { ConfChangeV2, Entry } from '../../raft/types.ts';
import { countOf, readAhead } from '../../storage/read-ahead.ts';
import { withCommit } from '../log/apply-state.ts';
import type { ApplyTask, EntryOutcome } from '../messages.ts';
import { messageOnly } from '../refusal.ts';
import { applyRangeDeletion } from '../write/delete-range.ts';
import { applyLargeWrite } from '../write/large-write.ts';
import { checkEpochAtApply, execAdmin, execConfChange, failpointOf } from './admin-commands.ts';
import type { AdminInput, AdminResult } from './admin-execution.ts';
import type { Applier } from './applier.ts';
import { writesAhead } from './keys-read.ts';
import { decodePayload, type Payload } from './payload.ts';
import { type Applying, delay, durable, freeSpace, job, nextRound } from './waits.ts';
import {
  applyWrite,
  checkWrite,
  reasonToWait,
  uncachedOf,
  type WaitReason,
  type Write,
  writeOf,
} from './write-entry.ts';

/** When the entries of one round have read this many keys, the next entry waits for another round. */
const ROUND_KEYS_MAX = 256;
/** A failpoint that pauses an entry is evaluated again after this time. */
const PAUSE_RETRY_MS = 10;

const NOTHING_WRITTEN: EntryOutcome = Object.freeze({ type: 'write-applied', results: [], firstRevision: NO_REVISION });

/** The outcome of an entry, or the generator that will produce it. An ordinary write needs no generator. */
type Started = EntryOutcome | Applying<EntryOutcome>;

export function* applyEntries(applier: Applier, task: Extract<ApplyTask, { type: 'apply' }>): Applying<void> {
  const { pipeline, proposals } = applier;
  pipeline.applyState = withCommit(pipeline.applyState, task.commitIndex, task.commitTerm);
  applier.proposals = proposals.length === 0 ? task.proposals : [...proposals, ...task.proposals];
  for (const entry of task.entries) {
    if (applier.roundKeys >= ROUND_KEYS_MAX) {
      yield* submit(applier);
      yield* nextRound(applier);
    } else if (pipeline.isBatchFull) {
      yield* submit(applier);
    }
    if (applier.isClosed) {
      break;
    }
    const started = startEntry(applier, entry, task.entries);
    applier.answer(entry, 'type' in started ? started : yield* started);
  }
  if (applier.isClosed) {
    applier.answerRemaining({ type: 'region-removed' });
  }
}

/** Gets the earlier entries answered. It waits for the disk only if the pipeline requires that. */
function* submit(applier: Applier): Applying<void> {
  if (!applier.trySubmit()) {
    yield* durable(applier);
  }
}

function startEntry(applier: Applier, entry: Entry, entries: readonly Entry[]): Started {
  const payload = decode(applier, entry);
  if (payload.type === 'noop') {
    return withoutEffect(applier, entry, NOTHING_WRITTEN);
  }
  if (payload.type === 'conf-change') {
    return applyConfChange(applier, entry, payload.confChange, payload.command);
  }
  const { command } = payload;
  if (command.stamp !== undefined) {
    applier.ctx.cluster.notePassed(command.stamp.nowMs);
  }
  return command.type === 'write' ? tryWrite(applier, entry, command, entries) : applyAdmin(applier, entry, command);
}

/** A missing or unreadable entry stops the store, because skipping it would make this replica differ from the others. */
function decode(applier: Applier, entry: Entry): Payload {
  const { ctx, region, pipeline, proposals, decodedAhead } = applier;
  const { appliedIndex } = pipeline.applyState;
  if (entry.index !== appliedIndex + 1) {
    return ctx.abort(`region ${region.id} is to apply entry ${entry.index} but has applied ${appliedIndex}`);
  }
  const ahead = decodedAhead[0];
  if (ahead !== undefined) {
    const index = applier.readAheadIndex - decodedAhead.length + 1;
    assert(index === entry.index, 'the command that was decoded ahead is of another entry', {
      region: region.id,
      index,
    });
    applier.decodedAhead = withoutFirst(decodedAhead);
    return { type: 'command', command: ahead };
  }
  const own = proposals[0];
  if (own?.command !== undefined && own.index === entry.index && own.term === entry.term) {
    return { type: 'command', command: own.command };
  }
  try {
    return decodePayload(entry);
  } catch (cause) {
    return ctx.abort(`entry ${entry.index} of region ${region.id} cannot be decoded`, cause);
  }
}

function withoutEffect({ pipeline }: Applier, entry: Entry, outcome: EntryOutcome): EntryOutcome {
  pipeline.advance(entry);
  return outcome;
}

// ---------------------------------------------------------------------------------------------------- writes

function tryWrite(applier: Applier, entry: Entry, command: WriteCommand, entries: readonly Entry[]): Started {
  const error = checkWrite(command, applier.region);
  if (error !== undefined) {
    return withoutEffect(applier, entry, { type: 'refused', error });
  }
  const write = writeOf(entry, command);
  const reason = reasonToWait(applier, write, entry.index <= applier.readAheadIndex);
  return reason === undefined ? writeNow(applier, write) : waitAndWrite(applier, write, reason, entries);
}

function writeNow(applier: Applier, write: Write): EntryOutcome {
  applier.roundKeys += countOf(write.keys);
  return applyWrite(applier, write);
}

function* waitAndWrite(
  applier: Applier,
  write: Write,
  first: WaitReason,
  entries: readonly Entry[],
): Applying<EntryOutcome> {
  let reason: WaitReason | undefined = first;
  while (reason !== undefined) {
    switch (reason.type) {
      case 'range-deletion':
        return yield* applyRangeDeletion(applier, write, reason.ranges);
      case 'large-write':
        return yield* applyLargeWrite(applier, write);
      case 'earlier-entries':
        yield* durable(applier);
        break;
      case 'disk-full':
        yield* durable(applier);
        yield* freeSpace(applier);
        break;
      case 'uncached-records': {
        yield* submit(applier);
        const next = writesAhead(applier, entries, entries.indexOf(write.entry) + 1);
        const records = [...reason.records, ...next.flatMap(({ keys }) => uncachedOf(applier, keys))];
        yield* job(applier, readAhead(applier.ctx.engine, records));
        applier.decodedAhead = next.length === 0 ? NO_ITEMS : next.map(({ command }) => command);
        applier.readAheadIndex = write.entry.index + next.length;
        break;
      }
      case 'failpoint':
        yield* passFailpoint(applier, 'apply::before-write');
    }
    reason = reasonToWait(applier, write, write.entry.index <= applier.readAheadIndex);
  }
  return writeNow(applier, write);
}

function* passFailpoint(applier: Applier, name: FailpointName): Applying<void> {
  while (applier.ctx.failpoints.hit(name, applier.region.id)?.type === 'pause') {
    yield* durable(applier);
    yield* delay(applier, PAUSE_RETRY_MS, 'apply-paused');
  }
}

// ---------------------------------------------------------------------------------------------------- admin commands

function* applyAdmin(applier: Applier, entry: Entry, envelope: AdminEnvelope): Applying<EntryOutcome> {
  const { command } = envelope;
  yield* passFailpoint(applier, failpointOf(command.type));
  const input = inputOf(applier, entry, envelope);
  const result = epochRefusal(applier, envelope) ?? (yield* execAdmin(input, command));
  if (result.type === 'applied') {
    applier.ctx.meta.summaries.noteAdmin(input, command, result);
    applier.ctx.meta.lastCommits.noteAdmin(input.region.id, result.result, applier.ctx.clock.monoMs());
    applier.ctx.meta.plainExpiries.noteAdmin(input.region.id, result.result);
  }
  return finishAdmin(applier, entry, result);
}

function* applyConfChange(
  applier: Applier,
  entry: Entry,
  confChange: ConfChangeV2,
  envelope: RaftCommand | undefined,
): Applying<EntryOutcome> {
  yield* passFailpoint(applier, failpointOf('change-peer'));
  const command = envelope?.type === 'admin' && envelope.command.type === 'change-peer' ? envelope.command : undefined;
  const result: AdminResult =
    envelope === undefined || command === undefined
      ? { type: 'refused', error: messageOnly('the conf change carries no command') }
      : (epochRefusal(applier, envelope) ?? execConfChange(inputOf(applier, entry, envelope), command, confChange));
  if (result.type === 'refused') {
    // The Raft core must also be told of the refusal, so that it does not change its configuration.
    const change = { index: entry.index, confChange, changes: command?.changes ?? [], region: applier.region };
    applier.pipeline.extras.results.push({ type: 'change-peer', ...change, applied: false });
  }
  return finishAdmin(applier, entry, result);
}

function epochRefusal({ region }: Applier, envelope: RaftCommand): AdminResult | undefined {
  const error = checkEpochAtApply(envelope, region);
  return error && { type: 'refused', error };
}

function inputOf(applier: Applier, entry: Entry, { epoch, stamp }: RaftCommand): AdminInput {
  const { ctx, peerId, region, isMerging, pipeline, hash } = applier;
  const state = { ctx, peerId, region, isMerging, pipeline, hash, applyState: pipeline.applyState };
  return {
    ...state,
    entry,
    epoch,
    stamp,
    get batch() {
      return pipeline.extras.batch;
    },
  };
}

function finishAdmin(applier: Applier, entry: Entry, admin: AdminResult): EntryOutcome {
  if (admin.type === 'refused') {
    return withoutEffect(applier, entry, admin);
  }
  const { pipeline } = applier;
  pipeline.applyState = admin.applyState;
  pipeline.advance(entry);
  pipeline.extras.cleanTasks.push(...admin.cleanTasks);
  if (admin.result !== undefined) {
    pipeline.extras.results.push(admin.result);
  }
  applier.region = admin.region;
  applier.isMerging = admin.isMerging;
  applier.onRegionChanged();
  return { type: 'admin-applied', regions: admin.regions };
}
