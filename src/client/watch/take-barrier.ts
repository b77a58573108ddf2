/** Asks PD for the moment of a restore point; see `server/pd/barrier.ts`. */
import type { KeyRange } from '../../base/key-range.ts';
import type { Mark } from '../../changestream/resolved.ts';
import { adminMethods } from '../../rpc/services/admin.ts';
import type { ClientCore } from '../core/client-core.ts';
import { UnavailableError } from '../core/errors.ts';
import { takeMark } from './take-mark.ts';

/** Single attempts fail in a healthy cluster too, so only this many failures in a row are reported. */
const ATTEMPTS_MAX = 5;
/** This is longer than an attempt of PD. */
const TIMEOUT_MS = 5_000;

/** A timestamp, and the revisions that the regions had when PD issued it. */
export type Barrier = Pick<Mark, 'ts' | 'ranges'>;

export async function takeBarrier(core: ClientCore, range: KeyRange, signal: AbortSignal): Promise<Barrier> {
  const header = { clusterId: String(core.pd.clusterId), actor: '', reason: '' };
  const request = { header, startKey: range.start, endKey: range.end };
  const options = { timeoutMs: TIMEOUT_MS, tryTimeoutMs: TIMEOUT_MS, isLongPoll: true, signal };
  for (let attempts = 1; ; attempts++) {
    const { failure, ts, positions } = await core.pd.call(adminMethods.takeBarrier, request, options);
    if (failure === '') {
      return { ts: BigInt(ts), ranges: positions.map((one) => ({ ...one, revision: BigInt(one.revision) })) };
    }
    if (attempts === ATTEMPTS_MAX) {
      throw new UnavailableError(`no restore point can be made, because ${failure}`, { hint: 'see braid ctl check' });
    }
    // A hibernating region that has lost its leader elects another one when a client asks for it.
    await takeMark(core, range, core.options.timeoutMs, signal);
  }
}
