/** Store port, called by PD for the restore points of archives. */
import { BarrierDefinition, HoldRequest_Step } from '../../gen/braid/peer/v1/barrier.ts';
import { type MethodsOf, methodsOf } from '../method.ts';

export const barrierMethods: MethodsOf<typeof BarrierDefinition> = methodsOf(BarrierDefinition);

export const HoldStep: typeof HoldRequest_Step = HoldRequest_Step;
