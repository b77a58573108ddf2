/** Executes SetMaintenance: the descriptor with its new mode, and the way for clients who know the version before. */
import type { AdminCommand } from '../../codec/command.ts';
import type { Region } from '../../meta/region.ts';
import { putNormal } from '../../storage/region-records.ts';
import { type AdminResult, type AdminInput, applied } from '../apply/admin-execution.ts';
import { type Applying, durable } from '../apply/waits.ts';
import { breakHistory } from '../changes/execute.ts';
import { putRedirect } from '../redirect/records.ts';
import { isReloaded } from './gate.ts';

export function* execSetMaintenance(
  input: AdminInput,
  { maintenance }: Extract<AdminCommand, { type: 'set-maintenance' }>,
): Applying<AdminResult> {
  if (isReloaded(input.region)) {
    // Splits and merges after this entry look for the verdict on disk.
    yield* durable(input);
  }
  const { region: before, batch } = input;
  const region: Region = {
    ...before,
    epoch: { confVer: before.epoch.confVer, version: before.epoch.version + 1 },
    maintenance,
  };
  putNormal(batch, region);
  putRedirect(batch, before, before.id);
  const isReplaced = maintenance.lock?.kind === 'reload' && maintenance.lock.storeId !== 0;
  return applied(input, {
    ...(isReplaced ? breakHistory(input) : {}),
    region,
    result: { type: 'set-maintenance', region },
  });
}
