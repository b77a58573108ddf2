/** Executes ComputeHash and VerifyHash. */
import type { AdminCommand } from '../../codec/command.ts';
import { fences } from '../../storage/region-records.ts';
import { type AdminExecution, type AdminInput, applied } from '../apply/admin-execution.ts';
import { isReloaded } from '../maintenance/gate.ts';

export function execComputeHash(input: AdminInput): AdminExecution {
  if (!input.isFlushed) {
    return { type: 'flush-first' };
  }
  input.hash.start(input.entry.index, input.region);
  return applied(input, {});
}

export function execVerifyHash(
  input: AdminInput,
  { index, hash: expected }: Extract<AdminCommand, { type: 'verify-hash' }>,
): AdminExecution {
  const { region, hash, batch, peerId } = input;
  if (isReloaded(region) && input.epoch.version === region.epoch.version) {
    if (!input.isFlushed) {
      return { type: 'flush-first' };
    }
    if (!hash.isReadyFor(index, region)) {
      return { type: 'wait-for-hash' };
    }
  }
  const result = hash.verify(index, expected);
  if (result?.type === 'verify-hash' && !result.matched) {
    // The fence is written together with the applied index, because a restart does not execute this entry again.
    const reason = result.isUnclear ? 'unclear' : 'divergent';
    fences.put(batch, region.id, { peerId, index, reason, wallMs: 0 });
  } else if (result !== undefined && isReloaded(region)) {
    fences.delete(batch, region.id);
  }
  return applied(input, { result });
}
