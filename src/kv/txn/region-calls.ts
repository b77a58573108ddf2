/** Sends commands and versioning steps to a region of this store. A refusal is thrown as a `NotNowError`. */
import type { RegionError } from '../../codec/region-error.ts';
import type { TxnCommand, TxnResult } from '../../codec/txn-command.ts';
import type { Region } from '../../meta/region.ts';
import type { AdminOutcome, OpResult, RequestHeader, VersioningStep } from '../../region/messages.ts';
import { refusalOf, serverIsBusy } from '../../region/refusal.ts';
import { NotNowError } from '../stored-value.ts';
import type { TxnStore } from './txn-backend.ts';

interface CommandTimes {
  readonly timeMs?: number | undefined;
  readonly commitBeforeMs?: number | undefined;
}

export const runCommand = (
  store: TxnStore,
  header: RequestHeader,
  command: TxnCommand,
  { timeMs, commitBeforeMs }: CommandTimes = {},
): Promise<TxnResult> =>
  new Promise((resolve, reject) => {
    store.write({
      header,
      ops: [timeMs === undefined ? { type: 'txn', command } : { type: 'txn', command, timeMs }],
      commitBeforeMs,
      respond: (outcome) =>
        outcome.type === 'ok'
          ? resolve((outcome.results[0] as Extract<OpResult, { type: 'txn' }>).result)
          : reject(new NotNowError(outcome.error)),
    });
  });

/** Other admin commands delay a step only briefly. The step changes no data, so even an unknown outcome may be retried. */
function errorOf(outcome: Exclude<AdminOutcome, { type: 'ok' }>): RegionError {
  const error = outcome.type === 'refused' ? outcome.error : undefined;
  return error === undefined || error.type === 'message' || error.type === 'undetermined-result'
    ? serverIsBusy(refusalOf(outcome).message)
    : error;
}

/** Returns the region's descriptor after the step. */
export const stepVersioning = (store: TxnStore, region: Region, step: VersioningStep): Promise<Region> =>
  new Promise((resolve, reject) => {
    store.admin({
      regionId: region.id,
      epoch: region.epoch,
      body: { type: 'versioning', step },
      respond: (outcome) =>
        outcome.type === 'ok' ? resolve(outcome.regions[0] as Region) : reject(new NotNowError(errorOf(outcome))),
    });
  });
