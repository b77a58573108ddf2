/**
 * `braid archive run` archives the whole cluster while clients put, delete, and delete ranges. After the faults, the content of every
 * restore point is recorded, and `checker/archive.ts` compares it with the history. That includes the accounts of `txn-bank`.
 */
import { ArchiveReader } from '../../../src/backup/archive/reader.ts';
import { verifyArchive } from '../../../src/backup/index.ts';
import type { Braid } from '../../../src/client/kv/kv.ts';
import { MemoryObjectStore } from '../../../test/support/memory-object-store.ts';
import { listAll, type ObjectStore } from '../../../src/objectstore/index.ts';
import type { Service } from '../../cluster/service.ts';
import { startOf } from '../../run/record.ts';
import type { Stage } from '../../run/stage.ts';
import { RunFailure } from '../../run/verdict.ts';
import { demand } from '../../run/waiting.ts';
import { KEYS, plainKey } from '../keys.ts';
import { freshValue, type Turn, type Workload } from '../workload.ts';
import { openStorage, type Storage, startArchiver } from './archiver.ts';
import { ClusterTimes } from './cluster-times.ts';
import { checkRestore, listPoints, notePoints } from './points.ts';

const PROBE = 'archive-probe';
const PROBE_TIMEOUT_MS = 3000;
const TTL_SECONDS = [1, 3, 3600];
const POINTS_DURING_FAULTS_MIN = 5;

export interface RunningArchive {
  readonly storage: Storage;
  readonly times: ClusterTimes;
  readonly db: Braid;
  archiver: Service;
}

const archives = new WeakMap<Stage['cluster'], RunningArchive>();

export const archiveOf = ({ cluster }: Stage): RunningArchive => archives.get(cluster) as RunningArchive;

/** Waits for a restore point that has every write which was acknowledged before this call. An idle archive makes few, so it writes. */
export async function nextPoint(stage: Stage): Promise<void> {
  const { storage, times, db } = archiveOf(stage);
  const sinceNs = (stage.record.nowMs() + 1) * 1e6;
  await demand('a restore point', async () => {
    await db.put(PROBE, '');
    const { newest } = (await ArchiveReader.open(storage.store)).manifest;
    return newest !== null && times.beforeNs(newest.fromMs) >= sinceNs;
  });
}

async function prepare(stage: Stage): Promise<void> {
  const [storage, times] = [await openStorage(stage), new ClusterTimes(stage)];
  archives.set(stage.cluster, {
    storage,
    times,
    db: await stage.connect(PROBE_TIMEOUT_MS),
    archiver: await startArchiver(stage, storage),
  });
  await demand(
    'the first restore point',
    async () => (await ArchiveReader.open(storage.store)).manifest.newest !== null,
  );
}

function step(turn: Turn): Promise<unknown> {
  const { ask, key, prefix, rng } = turn;
  switch (rng.pick(['put', 'put', 'put', 'put', 'put', 'ttl', 'ttl', 'delete', 'delete', 'range'] as const)) {
    case 'put':
      return ask({ f: 'put', key, value: freshValue(turn) });
    case 'ttl':
      return ask({ f: 'put', key, value: freshValue(turn), ttlSeconds: rng.pick(TTL_SECONDS) });
    case 'delete':
      return ask({ f: 'delete', key });
    case 'range': {
      const first = rng.below(KEYS);
      const end = Math.min(KEYS, first + 1 + rng.below(4));
      return ask({ f: 'delete-range', start: plainKey(prefix, first), end: plainKey(prefix, end) });
    }
  }
}

/** Each point reads a base and the log again, which would take long from the server. */
async function inMemory(store: ObjectStore): Promise<ObjectStore> {
  const copy = new MemoryObjectStore();
  for (const { name } of await listAll(store, '')) {
    await copy.create(name, store.read(name));
  }
  return copy;
}

async function checkHealed(stage: Stage): Promise<void> {
  const { record, plan, say } = stage;
  const { storage, times, archiver } = archiveOf(stage);
  await nextPoint(stage);
  await archiver.end();
  const archive = await ArchiveReader.open(await inMemory(storage.store));
  const { problems, holes, bases } = await verifyArchive(archive.store);
  const [problem] = [
    ...problems.map(({ message }) => message),
    ...holes.map(({ reason }) => `it has a hole, because ${reason}`),
  ];
  if (problem !== undefined) {
    throw new RunFailure('wrong-result', `the archive is not intact: ${problem}`);
  }
  const points = await listPoints(archive);
  await notePoints(stage, archive, points, times);
  times.stop();
  const [fromNs, untilNs] = [startOf(record, 'during') * 1e6, startOf(record, 'after') * 1e6];
  const during = points.filter(({ fromMs }) => times.beforeNs(fromMs) > fromNs && times.beforeNs(fromMs) < untilNs);
  say(
    `the archive has ${points.length} restore points, ${during.length} of them during the faults, and ${bases.length} bases`,
  );
  const chosen = during[plan.seed % during.length];
  if (chosen === undefined || during.length < POINTS_DURING_FAULTS_MIN) {
    record.note({
      type: 'finding',
      verdict: 'vacuous',
      text: `the archive got ${during.length} restore points during the faults`,
    });
  } else {
    await checkRestore(stage, storage, archive, chosen);
  }
  await storage.close();
}

export const ARCHIVE_WORKLOAD: Workload = {
  name: 'archive',
  about: 'every restore point of an archive is a state that the history allows, also for txn-bank',
  isOptIn: true,
  prepare,
  step,
  checkHealed,
};
