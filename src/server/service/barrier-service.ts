/** Serves the steps of a barrier, which PD coordinates (`../pd/barrier.ts`). */
import { copyBytes } from '../../base/bytes.ts';
import { RpcStatus } from '../../env/net.ts';
import type { ServiceBuilder } from '../../rpc/service-builder.ts';
import { barrierMethods, HoldStep } from '../../rpc/services/barrier.ts';
import type { RaftStore } from '../../store/raft-store.ts';
import type { Position, WriteHold } from '../../store/write-hold.ts';
import type { StoreIdentity } from './request-context.ts';

/** No request can make a store hold writes for longer. */
export const HOLD_MS_MAX = 1_000;

export function addBarrierService(builder: ServiceBuilder, self: StoreIdentity, store: RaftStore): void {
  builder.stream(barrierMethods.hold, (stream) => {
    let hold: WriteHold | undefined;
    const reply = (positions: readonly Position[] = []): void =>
      void stream.send({ positions: positions.map((one) => ({ ...one, revision: String(one.revision) })) });
    stream.onHalfClose = () => stream.end();
    stream.onEnd = () => hold?.end();
    stream.onMessage = ({ step, clusterId, storeId, startKey, endKey, limitMs }) => {
      if (step === HoldStep.RELEASE) {
        void Promise.resolve(hold?.release()).then(reply);
      } else if (step === HoldStep.HOLD) {
        hold?.begin(Math.min(limitMs, HOLD_MS_MAX));
        reply();
      } else if (step === HoldStep.PING) {
        reply();
      } else if (clusterId !== self.clusterId || storeId !== self.storeId) {
        stream.cancel(RpcStatus.FAILED_PRECONDITION, `this is store ${self.storeId} of cluster ${self.clusterId}`);
      } else {
        hold = store.prepareHold({ start: copyBytes(startKey), end: copyBytes(endKey) });
        reply(hold?.ranges.map((range) => ({ ...range, revision: 0n })));
      }
    };
  });
}
