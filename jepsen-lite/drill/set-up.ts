/** Follows the production page, and adds a neighbor with data of its own. */
import { randomBytes } from 'node:crypto';
import { parse } from 'yaml';
import { compareBytes, utf8 } from '../../src/base/bytes.ts';
import { KIB, MIB } from '../../src/base/units.ts';
import { type KeyRange, prefix } from '../../src/index.ts';
import { RunFailure } from '../run/verdict.ts';
import { demand } from '../run/waiting.ts';
import type { Drill } from './drill.ts';
import { call } from './http.ts';
import { forMachine } from './page.ts';
import { CommandFailure, type Daemon } from './site.ts';

export const FIRST_MACHINES: readonly number[] = [1, 2, 3];
export const SERVERS = 'Start the servers';
export const LOGS = 'neighbor/log/';
const LOG_REGION_BYTES: number = 5 * MIB;
const LOG_VALUE_BYTES: number = 32 * KIB;
/** With these boundaries, each transaction of the shop spans regions. */
const SHOP_BOUNDARIES = [['shop'], ['shop', 'invoices'], ['shop', 'orders'], ['shop', 'orders', 'n']];

/** @param edit changes the configuration file, before its addresses are replaced */
export function startServer(
  { site, page }: Drill,
  kind: 'pd' | 'store',
  machine: number,
  edit = (text: string): string => text,
): Promise<Daemon> {
  const { files, services } = page.section(SERVERS);
  const file = files.find(({ name }) => name.endsWith(`/${kind}.toml`));
  const line = services.find((one) => one.endsWith(`/${kind}.toml`));
  if (file === undefined || line === undefined) {
    throw new RunFailure('invalid', `the page does not say how to start with ${kind}.toml`);
  }
  site.write(machine, file.name, edit(forMachine(file.text, machine)));
  return site.start(kind, machine, line);
}

export async function startCluster(drill: Drill): Promise<void> {
  const { site, page } = drill;
  FIRST_MACHINES.forEach((machine) => site.copyCertificate(machine));
  for (const kind of ['pd', 'store'] as const) {
    await Promise.all(FIRST_MACHINES.map((machine) => startServer(drill, kind, machine)));
  }
  await site.runAll(page.section(SERVERS).commands);
  await drill.connect();
  await drill.settle();
}

/** A year has many bases, so the drill takes one more often than daily. */
export async function startArchiver(drill: Drill, heading: string): Promise<void> {
  for (const line of drill.page.section(heading).services) {
    await drill.site.start('archive', 0, `${line} --base-every ${drill.share(1 / 4, 60_000)}ms`);
  }
}

/** Reads each target of the page's configuration of Prometheus. */
export async function scrapeTargets({ site, page }: Drill): Promise<void> {
  const config = parse(site.local(page.section('Set up alerts').files[0]?.text ?? ''));
  const targets = config.scrape_configs[0].static_configs[0].targets as readonly string[];
  await Promise.all(targets.map((target) => call(`http://${target}/metrics`)));
}

export async function splitAt({ admin }: Drill, keys: readonly Uint8Array[]): Promise<void> {
  for (const key of keys) {
    await demand('a split', async () => {
      const { region } = await admin.region({ key });
      if (compareBytes(region.range.start, key) === 0) {
        return true;
      }
      const submission = await admin.splitRegion(region.id, [key]);
      if (submission.type === 'started') {
        await admin.waitOperator(submission.operator.id);
      }
      return false;
    });
  }
}

export async function pinRegions({ admin }: Drill, range: KeyRange, isPinned: boolean): Promise<void> {
  // A merge that is in flight can remove a listed region.
  await demand('the pins of the regions', async () => {
    const { regions } = await admin.regions(range);
    return Promise.all(regions.map(({ id }) => admin.pinRegion(id, isPinned)));
  });
}

/** The shop's regions are small, so only a pin keeps them apart. */
export async function divideShop(drill: Drill): Promise<void> {
  await splitAt(
    drill,
    SHOP_BOUNDARIES.map((parts) => prefix(parts).start),
  );
  await pinRegions(drill, prefix(['shop']), true);
}

async function addNeighbor(drill: Drill): Promise<void> {
  await drill.changeUsers('braid ctl user add neighbor --write neighbor/');
  const parts = Array.from({ length: drill.share(1 / 300_000, 3, 12) }, (_, i) =>
    i === 0 ? LOGS : `${LOGS}x${10 + i}/`,
  );
  await splitAt(
    drill,
    parts.map((part) => utf8(part)),
  );
  // A store does not measure a region again after so few bytes, so PD would merge these before their keys are deleted.
  await pinRegions(drill, prefix(LOGS), true);
  await using neighbor = await drill.connectAs('neighbor');
  for (const part of parts) {
    const keys = Array.from({ length: LOG_REGION_BYTES / LOG_VALUE_BYTES }, (_, i) => `${part}${i}`);
    await neighbor.writeMany(keys.map((key) => ({ type: 'put', key, value: randomBytes(LOG_VALUE_BYTES) })));
  }
}

/** Before the user, the archive and the rehearsal exist, the check must miss them. */
async function expectGaps({ site }: Drill): Promise<void> {
  const error: unknown = await site.run('braid ctl check production').catch((cause: unknown) => cause);
  const output = error instanceof CommandFailure && error.exitCode === 5 ? error.message : '';
  if (!['NoUser', 'NoArchive', 'RestoreNotRehearsed'].every((code) => output.includes(code))) {
    throw new RunFailure('wrong-result', `"check production" overlooks what a new cluster lacks: ${String(error)}`);
  }
}

export async function setUp(drill: Drill): Promise<string> {
  const { site, page, traffic } = drill;
  await site.runAll(page.section('Create certificates').commands);
  await startCluster(drill);
  await expectGaps(drill);
  await drill.changeUsers(...page.section('Add a user').commands);
  await addNeighbor(drill);
  await divideShop(drill);
  const url = await drill.startShop();
  await traffic.register(url);
  traffic.start(url);
  await startArchiver(drill, 'Run the archive');
  await scrapeTargets(drill);
  await site.runAll(page.section('Rehearse a restore').commands);
  await drill.checkProduction();
  return 'the production page works, and its check passes';
}
