/** Records when a client requests each page of a scan. A scan reads small regions ahead, so the order of its pages does not show that. */
import type { KeyRange } from '../../src/base/key-range.ts';
import type { ClientCore } from '../../src/client/core/client-core.ts';
import { DATA_SCAN } from '../../src/client/kv/data-calls.ts';
import { SCAN } from '../../src/client/kv/raw-calls.ts';

export interface PageRequests extends Disposable {
  readonly sent: readonly { readonly range: KeyRange; readonly callNs: number }[];
}

export function recordPageRequests(core: ClientCore, nowNs: () => number): PageRequests {
  const sent: { range: KeyRange; callNs: number }[] = [];
  const run = core.run.bind(core);
  core.run = (kind, args, limits, map) => {
    if (Object.is(kind, SCAN) || Object.is(kind, DATA_SCAN)) {
      sent.push({ range: (args as { range: KeyRange }).range, callNs: nowNs() });
    }
    return run(kind, args, limits, map);
  };
  return { sent, [Symbol.dispose]: () => void Reflect.deleteProperty(core, 'run') };
}
