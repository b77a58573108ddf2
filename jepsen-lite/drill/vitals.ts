/** Measures the running processes. Memory and descriptors come from `/proc`, so only Linux reports them. */
import { readdir, readFile, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { KIB } from '../../src/base/units.ts';
import { call } from './http.ts';
import { type Journal, machineLoad, type Usage } from './journal.ts';
import type { Daemon, Site } from './site.ts';

const BLOCK_BYTES = 512;

/** A process can exit and a file can be deleted while it is measured. */
const orUndefined = <T>(promise: Promise<T>): Promise<T | undefined> => promise.catch(() => undefined);

async function diskBytesOf(directory: string): Promise<number> {
  let bytes = 0;
  for (const name of await readdir(directory, { recursive: true })) {
    bytes += ((await orUndefined(stat(join(directory, name))))?.blocks ?? 0) * BLOCK_BYTES;
  }
  return bytes;
}

async function usageOf(site: Site, { name, kind, machine, pid }: Daemon): Promise<Usage> {
  const status = await orUndefined(readFile(`/proc/${pid}/status`, 'utf8'));
  const kibibytes = /^VmRSS:\s+(\d+)/m.exec(status ?? '')?.[1];
  const directory = site.local(kind === 'archive' ? '/mnt/backup' : `/var/lib/braid/${kind}`, machine);
  return {
    name,
    kind,
    memoryBytes: kibibytes === undefined ? undefined : Number(kibibytes) * KIB,
    descriptors: (await orUndefined(readdir(`/proc/${pid}/fd`)))?.length,
    diskBytes: await orUndefined(diskBytesOf(directory)),
  };
}

/** It also reads the metrics, as Prometheus would. A frozen process does not answer, so that is not awaited. */
export async function takeSample(site: Site, journal: Journal): Promise<void> {
  site.running('pd', 'store').forEach((daemon) => void orUndefined(call(site.statusUrl(daemon, '/metrics'))));
  const head = { atMs: Date.now(), step: journal.step.name, load: machineLoad() };
  const processes = await Promise.all(site.running().map((daemon) => usageOf(site, daemon)));
  journal.samples.push({ ...head, processes });
}
