/**
 * The hand-written codec of the batch stream beside the generated one, which uses the reader and the writer of the protobuf
 * runtime: CPU time of one command among 64 of a message. Run it with `npm run bench -- codec`; figures are only comparable
 * on one machine in one state.
 */
import type { Command } from 'commander';
import {
  decodeBatchRequest,
  decodeBatchResponse,
  encodeBatchRequest,
  encodeBatchResponse,
} from '../src/codec/batch-commands.ts';
import { NO_CONTEXT } from '../src/server/service/request-context.ts';
import { BatchCommandsRequest, BatchCommandsResponse } from '../src/gen/tikvpb.ts';
import { print } from './report.ts';

const COMMANDS = 64;
const WARM_UP = 3000;
const ROUNDS = 15;
const MESSAGES_PER_ROUND = 500;
const VALUE = new Uint8Array(256);

const context = {
  ...NO_CONTEXT,
  regionId: 2,
  regionEpoch: { confVer: 1, version: 1 },
  peer: { id: 9, storeId: 4, role: 0 as const, isWitness: false },
  maxExecutionDurationMs: 3000,
  requestSource: 'braid',
};
const requestIds: number[] = Array.from({ length: COMMANDS }, (_, i) => 1000 + i);
const puts: BatchCommandsRequest = {
  requestIds,
  requests: requestIds.map((id) => ({
    cmd: {
      $case: 'RawPut',
      value: { context, key: VALUE.subarray(0, id % 32), value: VALUE, cf: '', ttl: 0, forCas: false },
    },
  })),
};
const values: BatchCommandsResponse = {
  requestIds,
  transportLayerLoad: 0,
  responses: requestIds.map(() => ({ cmd: { $case: 'RawGet', value: { error: '', value: VALUE, notFound: false } } })),
};

/** Nanoseconds a command takes in the best round. */
function measure(work: () => unknown): number {
  for (let i = 0; i < WARM_UP; i++) {
    work();
  }
  let best = Number.POSITIVE_INFINITY;
  for (let round = 0; round < ROUNDS; round++) {
    const start = process.cpuUsage();
    for (let i = 0; i < MESSAGES_PER_ROUND; i++) {
      work();
    }
    const { user, system } = process.cpuUsage(start);
    best = Math.min(best, user + system);
  }
  return Math.round((best * 1000) / (MESSAGES_PER_ROUND * COMMANDS));
}

const request: Uint8Array = BatchCommandsRequest.encode(puts).finish();
const reply: Uint8Array = BatchCommandsResponse.encode(values).finish();
const rows: readonly (readonly [what: string, byHand: () => unknown, generated: () => unknown])[] = [
  ['read a put', () => decodeBatchRequest(request), () => BatchCommandsRequest.decode(request)],
  ['write a put', () => encodeBatchRequest(puts), () => BatchCommandsRequest.encode(puts).finish()],
  ['read a value', () => decodeBatchResponse(reply), () => BatchCommandsResponse.decode(reply)],
  ['write a value', () => encodeBatchResponse(values), () => BatchCommandsResponse.encode(values).finish()],
];

export function define(command: Command): void {
  command.action(() => {
    for (const [what, byHand, generated] of rows) {
      print(`${what}: ${measure(byHand)} ns by hand, ${measure(generated)} ns generated`);
    }
  });
}
