/** How `ctl check` reports the impairments of stores. */
import type { StoreInfo } from './store-info.ts';
import type { Impairment } from './store-health.ts';

export interface HealthProblem {
  readonly code: 'StoreUnreachable' | 'StoreSlow' | 'StoreFlapping';
  readonly message: string;
  readonly hint: string;
  readonly storeId: number;
}

export function healthProblem({ record }: StoreInfo, impairment: Impairment | undefined): HealthProblem | undefined {
  if (impairment === undefined || impairment.kind === 'recovering') {
    return undefined;
  }
  const { id: storeId, address } = record.store;
  const message = `store ${storeId} at ${address} ${impairment.evidence}`;
  const leaders = impairment.isAvoided
    ? 'PD keeps leaders away from it'
    : 'it keeps its leaders, because too few stores are healthy';
  switch (impairment.kind) {
    case 'unreachable':
      return {
        code: 'StoreUnreachable',
        message,
        hint: `check the firewall and the advertised address of store ${storeId}`,
        storeId,
      };
    case 'slow':
      return {
        code: 'StoreSlow',
        message,
        hint: `${leaders}; check its CPU and network, or add a placement rule if it is far away on purpose`,
        storeId,
      };
    case 'flapping':
      return {
        code: 'StoreFlapping',
        message,
        hint: `${leaders}; check its network, and whether its machine freezes`,
        storeId,
      };
  }
}
