/** The archiver's own check that its objects still exist. It reports every loss, and begins a new chain if the newest point is lost. */
import { type Damage, findDamage, presenceProbes } from './damage.ts';
import { type ArchiveJob, ChainBrokenError, type JobParts } from './job.ts';
import type { Manifest } from './manifest.ts';
import { ArchiveReader } from './reader.ts';

const AUDIT_MS = 3_600_000;

export const hasCurrentPoint = ({ newest, holes }: Manifest): boolean =>
  newest !== null && holes.at(-1)?.untilMs !== null;

/** PD is told for a whole interval, because a new base may be complete before any monitor has looked. */
export async function reportDamage({ cluster, settings, findings, onEvent }: JobParts, message: string): Promise<void> {
  findings.latest = { message, untilMonoMs: cluster.admin.clock.monoMs() + (settings.auditMs ?? AUDIT_MS) };
  await onEvent({ type: 'warning', message });
}

/** An object counts as lost only if it fails twice, with the archive present in between, so that an unmount opens no hole. */
async function confirmedDamage({ writer, signal }: ArchiveJob): Promise<Damage[]> {
  const find = async (): Promise<Damage[]> =>
    findDamage(new ArchiveReader(writer.store, writer.draft), {
      ...(await presenceProbes(writer.store)),
      onObject: () => signal.throwIfAborted(),
    });
  const suspects = new Set((await find()).map(({ object }) => object));
  await writer.requireArchive();
  return suspects.size === 0 ? [] : (await find()).filter(({ object }) => suspects.has(object));
}

export async function audit(job: ArchiveJob): Promise<never> {
  const { writer, settings, findings, clock } = job;
  const unreadable = (): number => writer.draft.segments.filter(({ isFinal }) => isFinal).length;
  // Until a new base has a point, the losses of the old chain would seem to reach into the future.
  await job.until(() => hasCurrentPoint(writer.committed), Infinity);
  for (;;) {
    const [known, dueMs] = [unreadable(), clock.monoMs() + (settings.auditMs ?? AUDIT_MS)];
    const damage = await job.persist(() => confirmedDamage(job));
    const news = damage.find(({ object }) => !findings.objects.has(object));
    findings.objects = new Set(damage.map(({ object }) => object));
    if (news !== undefined) {
      await reportDamage(job, news.message);
      job.wake();
    }
    const needed = damage.find(({ untilMs }) => untilMs === Infinity);
    if (needed !== undefined) {
      throw new ChainBrokenError(needed.message);
    }
    await job.until(() => unreadable() > known, dueMs - clock.monoMs());
  }
}
