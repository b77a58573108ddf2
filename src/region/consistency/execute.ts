/** Executes ComputeHash and VerifyHash. */
import type { AdminCommand } from '../../codec/command.ts';
import { fences } from '../../storage/region-records.ts';
import { type AdminResult, type AdminInput, applied } from '../apply/admin-execution.ts';
import { type Applying, durable, message } from '../apply/waits.ts';
import { isReloaded } from '../maintenance/gate.ts';

export function* execComputeHash(input: AdminInput): Applying<AdminResult> {
  yield* durable(input);
  input.hash.start(input.entry.index, input.region);
  return applied(input, {});
}

export function* execVerifyHash(
  input: AdminInput,
  { index, hash: expected }: Extract<AdminCommand, { type: 'verify-hash' }>,
): Applying<AdminResult> {
  const { region, hash, peerId } = input;
  if (isReloaded(region) && input.epoch.version === region.epoch.version) {
    yield* durable(input);
    while (!hash.isReadyFor(index, region)) {
      yield* message('hash-computed');
    }
  }
  const result = hash.verify(index, expected);
  if (result?.type === 'verify-hash' && !result.matched) {
    // The fence is written together with the applied index, because a restart does not execute this entry again.
    const reason = result.isUnclear ? 'unclear' : 'divergent';
    fences.put(input.batch, region.id, { peerId, index, reason, wallMs: 0 });
  } else if (result !== undefined && isReloaded(region)) {
    fences.delete(input.batch, region.id);
  }
  return applied(input, { result });
}
