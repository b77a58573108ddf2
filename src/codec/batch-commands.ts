/**
 * The messages of the BatchCommands stream, written by hand because every request and every reply of hot clients passes
 * here. Shapes are those of the generated code, so either can stand in for the other;
 * `test/property/codec-batch-commands.test.ts` holds them against each other. What they carry stands in
 * `batch/commands.ts`.
 *
 * Differences to the generated decoder: byte fields are views of the message all the same, but amounts that may
 * legally be huge (`ttl`, `max_execution_duration_ms`, `term`) saturate at 2^53-1 instead of breaking the stream for
 * everybody, and a field that reaches beyond its message is an error.
 */
import { HealthFeedback } from '../gen/kvrpcpb.ts';
import type {
  BatchCommandsRequest,
  BatchCommandsRequest_Request,
  BatchCommandsResponse,
  BatchCommandsResponse_Response,
} from '../gen/tikvpb.ts';
import { BadMessageError } from './bad-message-error.ts';
import { COMMANDS, type Command, type Reply } from './batch/commands.ts';
import type { CommandRow } from './batch/part-codec.ts';
import { S1, S2, S4, V2, V3, writePacked } from './batch/parts.ts';
import { BATCH_MESSAGE_COMMANDS_MAX, BATCH_MESSAGE_FIELDS_MAX, tooMany } from './request-limits.ts';
import { WireReader } from './wire-reader.ts';
import { WireWriter } from './wire-writer.ts';

/** Estimates for the writer's first allocation. */
const COMMAND_BYTES_GUESS = 112;
const REPLY_BYTES_GUESS = 24;
const ID_BYTES_MAX = 10;

const WRITE_TOKEN: number = 250 << 3;

/** A row of the table. That values fit is known from `$case`: both always come from the same message. */
interface Row extends CommandRow<unknown, unknown> {
  readonly $case: Command['$case'];
  readonly tag: number;
}

const ROWS: readonly Row[] = (Object.keys(COMMANDS) as Command['$case'][]).map(($case) => {
  const { field, request, reply } = COMMANDS[$case] as CommandRow<unknown, unknown>;
  return { $case, tag: (field << 3) | 2, field, request, reply };
});
const BY_CASE: ReadonlyMap<string, Row> = new Map(ROWS.map((row) => [row.$case, row]));
const BY_TAG: readonly (Row | undefined)[] = Array.from(
  { length: Math.max(...ROWS.map(({ tag }) => tag)) + 1 },
  (_, tag) => ROWS.find((row) => row.tag === tag),
);

/** @param last the row of the command before, which is mostly the same */
const rowOf = ($case: Command['$case'], last: Row | undefined): Row =>
  last !== undefined && last.$case === $case ? last : (BY_CASE.get($case) as Row);

/** Returns about the bytes of the keys and values in a reply. */
export const replyBytes = ({ $case, value }: Reply): number => rowOf($case, undefined).reply.sizeOf(value);

// ------------------------------------------------------------------------------------------------------------ reading

/** Reads the ids of the commands, which may be packed or not, and skips any other field. */
function readIdField(r: WireReader, tag: number, ids: number[]): void {
  if (tag === S2) {
    for (const end = r.sectionEnd(); r.isBefore(end);) {
      ids.push(r.uint64());
    }
  } else if (tag === V2) {
    ids.push(r.uint64());
  } else {
    r.skip(tag);
  }
}

function readRequest(r: WireReader): BatchCommandsRequest_Request {
  const request: BatchCommandsRequest_Request = { cmd: undefined };
  for (const end = r.sectionEnd(); r.isBefore(end);) {
    const tag = r.tag();
    const row = BY_TAG[tag];
    if (row === undefined) {
      r.skip(tag);
    } else {
      request.cmd = { $case: row.$case, value: row.request.read(r) } as Command;
    }
  }
  return request;
}

function readResponse(r: WireReader): BatchCommandsResponse_Response {
  const response: BatchCommandsResponse_Response = { cmd: undefined };
  for (const end = r.sectionEnd(); r.isBefore(end);) {
    const tag = r.tag();
    const row = BY_TAG[tag];
    if (row === undefined) {
      r.skip(tag);
    } else {
      response.cmd = { $case: row.$case, value: row.reply.read(r) } as Reply;
    }
  }
  return response;
}

/**
 * A command that this program does not know is a request without `cmd`; it must be answered all the same. The number
 * of requests and ids is not compared here.
 *
 * @throws BadMessageError
 */
export function decodeBatchRequest(bytes: Uint8Array): BatchCommandsRequest {
  const message: BatchCommandsRequest = { requests: [], requestIds: [] };
  try {
    const r = new WireReader(bytes, BATCH_MESSAGE_FIELDS_MAX);
    while (r.isBefore(r.length)) {
      const tag = r.tag();
      if (tag === S1) {
        if (message.requests.push(readRequest(r)) > BATCH_MESSAGE_COMMANDS_MAX) {
          throw tooMany('commands', BATCH_MESSAGE_COMMANDS_MAX);
        }
      } else {
        readIdField(r, tag, message.requestIds);
      }
    }
  } catch (cause) {
    throw new BadMessageError('tikvpb.BatchCommandsRequest', cause);
  }
  return message;
}

/** Consecutive commands of a message, for {@link decodeBatchRequest}, with their ids. */
export interface RequestPiece {
  readonly bytes: Uint8Array;
  readonly ids: readonly number[];
}

/**
 * Divides a message between its commands without decoding them. A piece ends after the command that reaches `pieceBytes`.
 * @throws BadMessageError
 */
export function splitBatchRequest(bytes: Uint8Array, pieceBytes: number): RequestPiece[] {
  const ids: number[] = [];
  const ends: { readonly offset: number; readonly commands: number }[] = [];
  let last = { offset: 0, commands: 0 };
  try {
    for (const r = new WireReader(bytes, BATCH_MESSAGE_FIELDS_MAX); r.isBefore(r.length);) {
      const tag = r.tag();
      if (tag === S1) {
        if (last.offset - (ends.at(-1)?.offset ?? 0) >= pieceBytes) {
          ends.push(last);
        }
        last = { offset: r.sectionEnd(), commands: last.commands + 1 };
        r.bytesBefore(last.offset);
      } else {
        readIdField(r, tag, ids);
      }
      if (last.commands > BATCH_MESSAGE_COMMANDS_MAX) {
        throw tooMany('commands', BATCH_MESSAGE_COMMANDS_MAX);
      }
    }
    if (last.commands !== ids.length) {
      throw new Error(`${last.commands} requests came with ${ids.length} ids`);
    }
  } catch (cause) {
    throw new BadMessageError('tikvpb.BatchCommandsRequest', cause);
  }
  return [...ends, last].map(({ offset, commands }, i) => ({
    bytes: bytes.subarray(ends[i - 1]?.offset ?? 0, offset),
    ids: ids.slice(ends[i - 1]?.commands ?? 0, commands),
  }));
}

/** @throws BadMessageError */
export function decodeBatchResponse(bytes: Uint8Array): BatchCommandsResponse {
  const message: BatchCommandsResponse = {
    responses: [],
    requestIds: [],
    transportLayerLoad: 0,
    healthFeedback: undefined,
    writeToken: undefined,
  };
  try {
    const r = new WireReader(bytes);
    while (r.isBefore(r.length)) {
      const tag = r.tag();
      if (tag === S1) {
        message.responses.push(readResponse(r));
      } else if (tag === V3) {
        message.transportLayerLoad = r.uint64Saturated();
      } else if (tag === S4) {
        message.healthFeedback = HealthFeedback.decode(r.bytes());
      } else if (tag === WRITE_TOKEN) {
        message.writeToken = r.uint64();
      } else {
        readIdField(r, tag, message.requestIds);
      }
    }
  } catch (cause) {
    throw new BadMessageError('tikvpb.BatchCommandsResponse', cause);
  }
  return message;
}

// ------------------------------------------------------------------------------------------------------------ writing
// Everything is written from the last field to the first.

export function encodeBatchRequest({ requests, requestIds }: BatchCommandsRequest): Uint8Array {
  let capacity = requestIds.length * ID_BYTES_MAX;
  let row: Row | undefined;
  for (const { cmd } of requests) {
    capacity += COMMAND_BYTES_GUESS;
    if (cmd !== undefined) {
      row = rowOf(cmd.$case, row);
      capacity += row.request.sizeOf(cmd.value);
    }
  }
  const w = new WireWriter(capacity);
  writePacked(w, S2, requestIds);
  for (let i = requests.length - 1; i >= 0; i--) {
    const before = w.size;
    const { cmd } = requests[i] as BatchCommandsRequest_Request;
    if (cmd !== undefined) {
      row = rowOf(cmd.$case, row);
      row.request.write(w, cmd.value);
      w.section(row.tag, before);
    }
    w.section(S1, before);
  }
  return w.finish();
}

export function encodeBatchResponse(message: BatchCommandsResponse): Uint8Array {
  const { responses, requestIds } = message;
  let capacity = requestIds.length * ID_BYTES_MAX;
  let row: Row | undefined;
  for (const { cmd } of responses) {
    capacity += REPLY_BYTES_GUESS;
    if (cmd !== undefined) {
      row = rowOf(cmd.$case, row);
      capacity += row.reply.sizeOf(cmd.value);
    }
  }
  const w = new WireWriter(capacity);
  w.presentNumber(WRITE_TOKEN, message.writeToken);
  if (message.healthFeedback !== undefined) {
    w.bytes(S4, HealthFeedback.encode(message.healthFeedback).finish());
  }
  w.optionalNumber(V3, message.transportLayerLoad);
  writePacked(w, S2, requestIds);
  for (let i = responses.length - 1; i >= 0; i--) {
    const before = w.size;
    const { cmd } = responses[i] as BatchCommandsResponse_Response;
    if (cmd !== undefined) {
      row = rowOf(cmd.$case, row);
      row.reply.write(w, cmd.value);
      w.section(row.tag, before);
    }
    w.section(S1, before);
  }
  return w.finish();
}

/** Encodes the reply of one command without its envelope. */
export function encodeReply({ $case, value }: Reply): Uint8Array {
  const { reply } = rowOf($case, undefined);
  const w = new WireWriter(REPLY_BYTES_GUESS + reply.sizeOf(value));
  reply.write(w, value);
  return w.finish();
}

/** Returns the parts of a message with one reply, which is encoded already. */
export function wrapReplyParts(id: number, $case: Reply['$case'], parts: readonly Uint8Array[]): Uint8Array[] {
  // The writer does not hold the body, so its sections begin that far before its end.
  const before = -parts.reduce((sum, { length }) => sum + length, 0);
  const w = new WireWriter(0);
  w.section(rowOf($case, undefined).tag, before);
  w.section(S1, before);
  writePacked(w, S2, [id]);
  return [w.finish(), ...parts];
}
