/** Registers that are also read at the nearest replica, with bounds that a fault soon exceeds. */
import { findStaleRead, type StaleRead, writesIn } from '../checker/staleness.ts';
import { operationsOf } from '../history.ts';
import { text } from '../perform.ts';
import type { Stage } from '../run/stage.ts';
import { RunFailure } from '../run/verdict.ts';
import { plainKeys } from './keys.ts';
import { useRegister } from './registers.ts';
import type { Turn, Workload } from './workload.ts';

const BOUNDS_MS = [300, 1_500, 3_000];
/** A read that waits for a fault to end would hold up the other workloads of its client. */
const TIMEOUT_MS = 300;

const readsByRun = new WeakMap<Stage, StaleRead[]>();

async function readNearest({ stage, db, rng, prefix }: Turn): Promise<void> {
  const keys = plainKeys(prefix);
  const maxStaleMs = rng.pick(BOUNDS_MS);
  const callNs = stage.record.history.nowNs();
  const values = await db.getMany(keys, { read: 'nearest', maxStaleMs, timeoutMs: TIMEOUT_MS }).catch(() => []);
  const reads = readsByRun.get(stage) ?? [];
  readsByRun.set(stage, reads);
  values.forEach((value, i) =>
    reads.push({ key: keys[i] as string, value: text(value), callNs, maxStaleMs, by: 'a client' }),
  );
}

function judge(stage: Stage): Promise<void> {
  const reads = readsByRun.get(stage) ?? [];
  const operations = operationsOf(stage.record.history.events);
  const problem = findStaleRead(reads, (key) => writesIn(operations, key));
  if (problem !== undefined) {
    return Promise.reject(new RunFailure('wrong-result', problem));
  }
  stage.say(`${reads.length} values from nearest reads were within their bounds`);
  return reads.length > 0
    ? Promise.resolve()
    : Promise.reject(new RunFailure('vacuous', 'no nearest read was answered'));
}

export const NEAREST_WORKLOAD: Workload = {
  name: 'nearest',
  about: 'a read at the nearest replica shows every write that is older than its bound',
  step: (turn) => Promise.all([useRegister(turn), readNearest(turn)]),
  checkHealed: judge,
};
