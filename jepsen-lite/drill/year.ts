/** The operations of a year, in their order. Each step follows the manual, and returns a sentence about its effect. */
import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { setTimeout as wait } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { formatAge, formatCount } from '../../src/base/units.ts';
import { EXIT_REFUSED } from '../../src/cli/exit-code.ts';
import { type KeyRange, prefix } from '../../src/index.ts';
import { RunFailure } from '../run/verdict.ts';
import { demand, PATIENCE_MS } from '../run/waiting.ts';
import { readTables } from './audit.ts';
import type { DrillPlan } from './command.ts';
import { asUser, type Drill } from './drill.ts';
import { call } from './http.ts';
import { forMachine } from './page.ts';
import {
  divideShop,
  FIRST_MACHINES,
  LOGS,
  pinRegions,
  scrapeTargets,
  startArchiver,
  startCluster,
  startServer,
} from './set-up.ts';
import { CommandFailure, type Daemon, PORTS } from './site.ts';

const FLOOD: string = fileURLToPath(new URL('./flood.ts', import.meta.url));
const ARCHIVE = '/mnt/backup/braid';
const ORDERS = String.raw`--prefix '\["shop","orders"]'`;
/** Running processes learn the PD members every five seconds. */
const LEARN_MEMBERS_MS = 6000;
const SPLIT_MERGE_INTERVAL_MS = 300_000;

export interface YearStep {
  readonly name: string;
  /** Its share of the duration, relative to the other steps. The shop runs undisturbed for what it leaves of that. */
  readonly weight: number;
  readonly run: (drill: Drill) => Promise<string>;
}

interface RestoreSummary {
  readonly written: number;
  readonly point: { readonly from: string };
}

/** PD refuses a step of maintenance while a replica catches up, which its balancing can cause at any time. */
async function whenAllowed(action: () => Promise<unknown>): Promise<void> {
  const endMs = performance.now() + PATIENCE_MS;
  for (;;) {
    try {
      return void (await action());
    } catch (error) {
      if (!(error instanceof CommandFailure && error.exitCode === EXIT_REFUSED) || performance.now() > endMs) {
        throw error;
      }
    }
  }
}

async function flood(drill: Drill): Promise<string> {
  const ms = drill.share(1 / 180, 2000, 20_000);
  const calls = Number(await drill.site.run(`${asUser('neighbor')} node '${FLOOD}' ${ms}`));
  if (!(calls > 0)) {
    throw new RunFailure('vacuous', 'no call of the neighbor succeeded');
  }
  return `${formatCount(calls)} calls in ${formatAge(ms)}`;
}

async function renewCertificates(drill: Drill): Promise<string> {
  const { site, admin, page } = drill;
  await site.run('cp -r certs old-certs');
  await site.runAll(page.section('Create certificates').commands.map((line) => `${line} --replace`));
  FIRST_MACHINES.forEach((machine) => site.copyCertificate(machine));
  await drill.changeUsers('braid ctl user rotate shop');
  for (const { name, kind, machine } of site.running('pd', 'store')) {
    const expiryMs = Date.parse(new X509Certificate(readFileSync(site.tlsOf(`node${machine}`).cert)).validTo);
    const address = site.address(machine, kind === 'pd' ? PORTS.pd : PORTS.store);
    await demand(
      `${name} to use its new certificate`,
      async () => (await admin.settings(address)).certificateExpiryUnixMs === expiryMs,
    );
  }
  // A revocation closes the connections, so that every process has to use its new files.
  await drill.changeUsers('braid ctl user revoke shop --old');
  for (const name of ['archive', ...FIRST_MACHINES.map((machine) => `node${machine}`)]) {
    await whenAllowed(() => drill.changeUsers(`braid ctl user revoke --certificate old-certs/${name}.pem --yes`));
  }
  return 'all renewed; the old ones of the servers, the archiver and the shop revoked';
}

async function freezeStore(drill: Drill): Promise<string> {
  const { site, admin } = drill;
  const { start: key } = prefix(['shop', 'orders']);
  const leaderOf = async (): Promise<number | undefined> => (await admin.region({ key })).region.leader?.storeId;
  const id = await demand('the leader of the orders', leaderOf);
  const { address } = await admin.store(id);
  const store = site.running('store').find(({ machine }) => site.address(machine, PORTS.store) === address) as Daemon;
  const ms = drill.share(1 / 60, 3000, 60_000);
  await store.stopWhile(() =>
    Promise.all([
      wait(ms),
      drill.awaitOrder(),
      demand('another leader', async () => ((await leaderOf()) ?? id) !== id),
    ]),
  );
  return `${store.name}, which led the orders, for ${formatAge(ms)}`;
}

const pdLeaderOf = ({ admin }: Drill): Promise<string> =>
  demand('the leader of PD', async () => (await admin.placementMembers()).find(({ isLeader }) => isLeader)?.name);

/** In a drill of an hour, the zone is lost for longer than `placement.store-down`. */
async function loseZone(drill: Drill): Promise<string> {
  const leader = await pdLeaderOf(drill);
  const lost = drill.site.running('pd', 'store').filter(({ machine }) => `pd${machine}` === leader);
  const ms = drill.share(1 / 10, 3000, 360_000);
  await Promise.all(lost.map((daemon) => daemon.kill()));
  await Promise.all([wait(ms), drill.awaitOrder()]);
  await Promise.all(lost.map((daemon) => daemon.start()));
  return `${lost.map(({ name }) => name).join(' and ')}, with the leader of PD, for ${formatAge(ms)}`;
}

/** Returns the oldest processes of a kind. The successor of each runs on a new machine in the same zone. */
const toReplace = ({ site, plan }: Drill, kind: 'pd' | 'store'): readonly (readonly [Daemon, number])[] =>
  site
    .running(kind)
    .slice(0, plan.replace)
    .map((daemon) => [daemon, daemon.machine + FIRST_MACHINES.length]);

/** A removed process exits on its own. */
async function remove(daemon: Daemon, action: () => Promise<unknown>): Promise<void> {
  daemon.mayEnd = true;
  await whenAllowed(action);
  await demand(`${daemon.name} to exit`, () => !daemon.isRunning);
}

async function replaceStores(drill: Drill): Promise<string> {
  const { site, page } = drill;
  const [create = ''] = page.section('Create certificates').commands;
  for (const [old, machine] of toReplace(drill, 'store')) {
    await site.run(forMachine(create, machine));
    site.copyCertificate(machine);
    await startServer(drill, 'store', machine);
    const id = await drill.storeIdOf(old);
    await remove(old, () => site.run(`braid ctl store drain ${id} --yes --wait`));
    await drill.settle();
  }
  return `now ${site
    .running('store')
    .map(({ name }) => name)
    .join(', ')}`;
}

/** The shop, the archiver and the stores keep their old lists of members. */
async function replaceMembers(drill: Drill): Promise<string> {
  const { site } = drill;
  for (const [old, machine] of toReplace(drill, 'pd')) {
    const join = `join = ${JSON.stringify(site.pd)}`;
    await startServer(drill, 'pd', machine, (text) => text.replace(/^initial-cluster = .*$/m, join));
    await drill.settle();
    await site.run(`export BRAID_PD=${site.pd.join()}`);
    if (old.machine === FIRST_MACHINES.length) {
      await wait(LEARN_MEMBERS_MS);
    }
    await remove(old, async () => {
      if ((await pdLeaderOf(drill)) === old.name) {
        await site.run('braid ctl pd member transfer-leader');
      }
      await site.run(`braid ctl pd member remove ${old.name} --yes`);
    });
    await site.run(`export BRAID_PD=${site.pd.join()}`);
  }
  return `now ${site
    .running('pd')
    .map(({ name }) => name)
    .join(', ')}`;
}

async function rollingRestart(drill: Drill): Promise<string> {
  const { site } = drill;
  const servers = [...site.running('pd'), ...site.running('store')];
  for (const daemon of [...servers, ...site.running('archive')]) {
    for (const server of servers) {
      await demand(`${server.name} to be ready`, () => call(site.statusUrl(server, '/readyz')));
    }
    const id = daemon.kind === 'store' ? await drill.storeIdOf(daemon) : undefined;
    if (id !== undefined) {
      await whenAllowed(() => site.run(`braid ctl maintenance pause --store ${id} --reason upgrade`));
    }
    await daemon.end();
    await daemon.start();
    if (id !== undefined) {
      await site.run(`braid ctl maintenance resume --store ${id}`);
    }
  }
  return `${servers.length} servers and the archiver`;
}

/** The old shop takes orders while the servers and the archiver are upgraded, and is upgraded last. */
async function upgrade(drill: Drill): Promise<string> {
  const { site, traffic, plan, admin } = drill;
  const versionOf = async (): Promise<string> => {
    const { processes } = await demand('the status', () => admin.status());
    return `${(await site.run('braid --version')).trim()} at feature level ${processes?.featureLevel}`;
  };
  const before = await versionOf();
  await site.install(plan.program);
  await rollingRestart(drill);
  await drill.settle();
  await drill.awaitOrder();
  await site.run(`braid archive verify ${ARCHIVE}`);
  await traffic.stop();
  await Promise.all(site.running('shop').map((shop) => shop.end()));
  const url = await drill.startShop();
  // The example has no migration, and the shop of another version may keep its users under other keys.
  await traffic.register(url);
  traffic.start(url);
  const after = await versionOf();
  if (after === before) {
    throw new RunFailure('vacuous', `the cluster still has the version ${before}`);
  }
  return `from ${before} to ${after}; ${await drill.audit()}`;
}

/** The shop's regions are unpinned meanwhile, so that regions with traffic merge too. */
async function massDeletes(drill: Drill): Promise<string> {
  const { site, admin } = drill;
  const count = async (range: KeyRange): Promise<number> => (await admin.regions(range)).regions.length;
  const [logs, shop] = [prefix(LOGS), prefix(['shop'])];
  const [logsBefore, shopBefore] = [await count(logs), await count(shop)];
  if (logsBefore === 1) {
    throw new RunFailure('vacuous', 'the regions of the logs were merged before their keys were deleted');
  }
  await using neighbor = await drill.connectAs('neighbor');
  const entries = await neighbor.scan(logs, { keysOnly: true }).toArray();
  await neighbor.writeMany(entries.slice(0, entries.length / 2).map(({ key }) => ({ type: 'delete', key })));
  await neighbor.deleteRange(logs);
  await pinRegions(drill, logs, false);
  await pinRegions(drill, shop, false);
  // The default applies in a drill of an hour.
  const intervalMs = drill.share(1 / 12, 1000, SPLIT_MERGE_INTERVAL_MS);
  await site.run(`braid ctl scheduler config merge-checker split-merge-interval=${intervalMs}ms`);
  const isMerged = async (): Promise<boolean> => (await count(logs)) === 1 && (await count(shop)) < shopBefore;
  await demand('the merges', isMerged, intervalMs + PATIENCE_MS);
  await site.run(`braid ctl scheduler config merge-checker split-merge-interval=${SPLIT_MERGE_INTERVAL_MS}ms`);
  await divideShop(drill);
  return `${formatCount(entries.length)} keys deleted, and their ${logsBefore} regions merged; ${await drill.audit()}`;
}

async function wrongDeletion(drill: Drill): Promise<string> {
  const { site, journal } = drill;
  journal.isInAccident = true;
  await site.run(`braid del ${ORDERS} --yes`);
  const deletedMs = Date.now();
  const restoreTo = await demand('the archive to list the deletion', async () => {
    const lines = await site.run(`braid archive changes ${ARCHIVE} ${ORDERS} --since 10m --type deleteRange -o jsonl`);
    return /"restoreTo":"([^"]+)"/.exec(lines)?.[1];
  });
  const line = `braid restore ${ARCHIVE} --to latest --undelete-since ${restoreTo} ${ORDERS} --on-conflict keep -o json`;
  // Unlike an administrator, the drill is fast enough to get ahead of the archive. It repeats the restore until a restore point
  // has every order from before the deletion, and the restored orders too, which the disaster would otherwise take again.
  let [written, changedMs, pointMs] = [0, deletedMs, 0];
  while (pointMs <= changedMs) {
    const isOverdue = Date.now() > changedMs + PATIENCE_MS;
    const summary = JSON.parse(await site.run(line)) as RestoreSummary;
    written += summary.written;
    changedMs = summary.written > 0 ? Date.now() : changedMs;
    pointMs = Date.parse(summary.point.from);
    if (isOverdue && pointMs <= changedMs && summary.written === 0) {
      throw new RunFailure('no-progress', 'the archive makes no restore points after the deletion');
    }
  }
  if (written === 0) {
    throw new RunFailure('vacuous', 'the restore wrote no deleted order');
  }
  const ms = changedMs - deletedMs;
  // Requests that met the accident must end before it counts as over.
  await drill.traffic.answered();
  journal.isInAccident = false;
  return `${formatCount(written)} orders restored after ${formatAge(ms)}; ${await drill.audit()}`;
}

async function disaster(drill: Drill): Promise<string> {
  const { site, journal, traffic, page, plan } = drill;
  const heading = 'Restore after a disaster';
  journal.isInAccident = true;
  const disasterMs = Date.now();
  await Promise.all([site.destroy(), traffic.stop()]);
  await startCluster(drill);
  const [restore] = page.section(heading).commands;
  const pointMs = Date.parse((JSON.parse(await site.run(`${restore} -o json`)) as RestoreSummary).point.from);
  if (disasterMs - pointMs > 2 * plan.timeout) {
    const text = `the newest restore point was ${formatAge(disasterMs - pointMs)} older than the disaster`;
    journal.findings.push({ verdict: 'no-progress', text });
  }
  const restored = new Set((await readTables(drill.db)).orders.map(({ key }) => key.at(-1)));
  const lost = [...traffic.orders].filter(
    ([id, { acknowledgedMs = 0 }]) => acknowledgedMs >= pointMs && !restored.has(id),
  );
  for (const [, order] of lost) {
    order.acknowledgedMs = undefined;
  }
  await startArchiver(drill, heading);
  const url = await drill.startShop();
  journal.isInAccident = false;
  traffic.start(url);
  await drill.awaitOrder();
  const outage = formatAge(Date.now() - disasterMs);
  return `back after ${outage}; ${lost.length} orders of the last ${formatAge(disasterMs - pointMs)} lost`;
}

async function finalAudit(drill: Drill): Promise<string> {
  const result = await drill.audit();
  await scrapeTargets(drill);
  await drill.checkProduction();
  return `${result}, and the check for production passes`;
}

export const yearOf = ({ old }: DrillPlan): readonly YearStep[] => [
  { name: 'quiet', weight: 1, run: (drill) => drill.audit() },
  ...(old === undefined ? [] : [{ name: 'upgrade', weight: 1, run: upgrade }]),
  { name: 'flooding neighbor', weight: 1, run: flood },
  { name: 'renewed certificates', weight: 1, run: renewCertificates },
  { name: 'frozen store', weight: 1, run: freezeStore },
  { name: 'lost zone', weight: 2, run: loseZone },
  { name: 'new and drained stores', weight: 1, run: replaceStores },
  { name: 'replaced PD members', weight: 1, run: replaceMembers },
  { name: 'rolling restart', weight: 1, run: rollingRestart },
  { name: 'mass deletes', weight: 1.5, run: massDeletes },
  { name: 'wrong range deletion', weight: 1, run: wrongDeletion },
  { name: 'loss of everything', weight: 1, run: disaster },
  { name: 'final audit', weight: 0, run: finalAudit },
];
