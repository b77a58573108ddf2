/** Answers `GetCallers`. */
import type { CallerUsage, GetCallersResponse } from '../../gen/braid/process/v1/process.ts';
import type { Callers } from './callers.ts';

const LISTED_MAX = 1_000;

export function reportCallers(callers: Callers): GetCallersResponse {
  const nowMs = callers.clock.monoMs();
  const all = callers.accounts().map((account) => ({ account, rates: account.rates(nowMs) }));
  const totalUs = all.reduce((sum, { rates }) => sum + rates.workUs, 0);
  const usages = all.map(
    ({ account, rates }): CallerUsage => ({
      name: account.name,
      workShare: totalUs > 0 ? rates.workUs / totalUs : 0,
      callsPerSecond: rates.calls,
      refusalsPerSecond: rates.refusals,
      receivedBytesPerSecond: rates.receivedBytes,
      readBytesPerSecond: rates.readBytes,
      openCalls: account.openCalls,
      waitingCalls: account.flow.waiting + callers.replies.waitersOf(account),
      scanStreams: account.scanStreams,
      memoryBytes:
        account.encodedBytes + account.requestBytes + account.longPollBytes + callers.replies.bytesOf(account),
    }),
  );
  usages.sort((a, b) => b.workShare - a.workShare || b.memoryBytes - a.memoryBytes);
  return { callers: usages.slice(0, LISTED_MAX) };
}
