/** Faults of the archiver and of its storage. Each counts only if the archive gets a restore point afterwards. */
import { errorReply, type Fault as RequestFault } from '../../test/support/s3-proxy.ts';
import { RunFailure } from '../run/verdict.ts';
import { demand, within } from '../run/waiting.ts';
import { startArchiver } from '../workloads/archive/archiver.ts';
import { archiveOf, nextPoint } from '../workloads/archive/workload.ts';
import type { Effect, Fault, Strike } from './fault.ts';

const FAILURE_CHANCE = 0.4;
const FAILURES_MIN = 4;
const FAILURES_LIMIT_MS = 15_000;

/** In the last two, the server has executed the request. */
const FAILURES: readonly RequestFault[] = [
  () => errorReply(503, 'SlowDown'),
  () => 'reset',
  (_, forward) => forward().then(() => errorReply(500, 'InternalError')),
  (_, forward) => forward().then(() => 'reset'),
];

async function resumed(strike: Strike, what: string): Promise<Effect> {
  const fromMs = strike.record.nowMs();
  await nextPoint(strike);
  return `${what}; a restore point followed after ${strike.record.nowMs() - fromMs} ms`;
}

async function kill(strike: Strike): Promise<Effect> {
  const archive = archiveOf(strike);
  await archive.archiver.kill();
  strike.hit(archive.archiver.name);
  await strike.hold(0, 1500);
  archive.archiver = await startArchiver(strike, archive.storage);
  return resumed(strike, 'another process continued');
}

async function replace(strike: Strike): Promise<Effect> {
  const archive = archiveOf(strike);
  const old = archive.archiver;
  old.mayEnd = true;
  await old.stopWhile(async () => {
    strike.hit(old.name);
    archive.archiver = await startArchiver(strike, archive.storage);
    await strike.hold(0, 3000);
  });
  await demand('the replaced archiver to exit', () => !old.isRunning);
  if (!old.output.includes('has taken over')) {
    throw new RunFailure('crash', `the replaced archiver exited with ${old.lastEnd}:\n${old.output}`);
  }
  return resumed(strike, 'the replaced process exited');
}

async function failRequests(strike: Strike): Promise<Effect> {
  const { storage } = archiveOf(strike);
  const { rng } = strike;
  let failures = 0;
  storage.fault = (request, forward) => {
    if (!rng.chance(FAILURE_CHANCE)) {
      return forward();
    }
    failures++;
    return rng.pick(FAILURES)(request, forward);
  };
  strike.hit('s3');
  await Promise.all([strike.hold(1000, 3000), within(FAILURES_LIMIT_MS, () => failures >= FAILURES_MIN)]);
  storage.fault = undefined;
  return failures > 0 && resumed(strike, `${failures} requests failed`);
}

export const ARCHIVE_FAULTS: readonly Fault[] = [
  { name: 'kill-archiver', about: 'kill -9 of the archiver', layer: 'consumer', needs: ['archive'], strike: kill },
  {
    name: 'replace-archiver',
    about: 'SIGSTOP of the archiver until a second one has taken over',
    layer: 'consumer',
    needs: ['archive'],
    strike: replace,
  },
  {
    name: 's3-errors',
    about: 'requests of the archiver get errors and resets, before or after the S3 server has executed them',
    layer: 'storage',
    needs: ['archive', 'S3 server'],
    strike: failRequests,
  },
];
