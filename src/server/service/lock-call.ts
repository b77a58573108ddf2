/** Converts the requests of `db.lock` and `db.election` for `kv/lock`. */
import { requestProblem } from '../../kv/lock/claims.ts';
import type { Handler } from './call.ts';
import { NO_LOCK } from './failures.ts';
import { headerOf, NO_CONTEXT } from './request-context.ts';
import { failWith } from './wire-access.ts';

export const serveLock: Handler<'BraidLock'> = ({ access, locks, clock }, wire, call, respond, fail) => {
  const { context = NO_CONTEXT, key, owner, added, renewed, removed, waitMs } = wire;
  const header = () => headerOf(context, clock.monoMs(), undefined);
  const request = {
    header,
    regions: access.regionsFor(call),
    key,
    owner,
    added,
    renewed,
    removed,
    waitMs,
    client: call.client,
    revision: BigInt(wire.revision),
  };
  const problem = access.keyProblem(key) ?? requestProblem(request) ?? access.lifetimeProblem(added[0]?.ttlMs ?? 0);
  if (access.refuseText(problem, fail) || access.refuseUntimed(fail)) {
    return;
  }
  // The record is read for all contenders at the expense of one, which may have stopped reading its replies.
  call.readsForOthers = true;
  locks.serve(request, (outcome) => {
    if (outcome.type === 'refused') {
      failWith(outcome.error, fail);
    } else if (outcome.type === 'other-data') {
      respond({ ...NO_LOCK, error: '', isOtherData: true });
    } else {
      respond({
        error: '',
        ids: outcome.ids,
        holds: outcome.holds,
        revision: String(outcome.revision),
        isOtherData: false,
      });
    }
  });
};
