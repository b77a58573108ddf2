/** What the steps of a drill share: the site, the administrator's connection, the shop and its audit. */
import { setTimeout as wait } from 'node:timers/promises';
import { unconfirmedOf } from '../../src/cli/ctl/user-changes.ts';
import { EXIT_PARTLY } from '../../src/cli/exit-code.ts';
import { type AdminClient, type Braid, connect } from '../../src/index.ts';
import { demand, PATIENCE_MS } from '../run/waiting.ts';
import { awaitingBills, problemsOf, readTables } from './audit.ts';
import type { DrillPlan } from './command.ts';
import type { Journal } from './journal.ts';
import { Page } from './page.ts';
import { CommandFailure, type Daemon, PORTS, type Site } from './site.ts';
import { Traffic, WATCHER } from './traffic.ts';

/** After a restore, billing receives every order again before it reaches the new ones. */
const REDELIVERY_MS_PER_ORDER = 50;
const PROBLEMS_SHOWN = 5;
/** These follow from the drill's own faults or from a busy machine, and last for a while after their cause. */
const HARMLESS_PROBLEMS: ReadonlySet<string> = new Set([
  'StoreSlow',
  'StoreFlapping',
  'StoreLowOnSpace',
  'PdLeaderFar',
]);

export const asUser = (name: string): string =>
  `env BRAID_TLS_CERT=certs/${name}.pem BRAID_TLS_KEY=certs/${name}-key.pem`;

export class Drill {
  readonly plan: DrillPlan;
  readonly site: Site;
  readonly journal: Journal;
  readonly page: Page;
  readonly traffic: Traffic;
  #db: Braid | undefined;

  constructor(plan: DrillPlan, site: Site, journal: Journal) {
    this.plan = plan;
    this.site = site;
    this.journal = journal;
    // An operator sets up an older version by its own manual, and keeps those files after the upgrade.
    this.page = new Page(plan.old === undefined ? undefined : site.package);
    this.traffic = new Traffic(journal, plan.rate);
  }

  /** The administrator's connection. It lasts as long as the cluster, so it has to follow the PD members too. */
  get db(): Braid {
    return this.#db as Braid;
  }

  get admin(): AdminClient {
    return this.db.admin();
  }

  connectAs(name: string): Promise<Braid> {
    const { pd } = this.site;
    return connect({ pd, tls: this.site.tlsOf(name), timeoutMs: PATIENCE_MS, connectTimeoutMs: PATIENCE_MS });
  }

  async connect(): Promise<void> {
    this.#db?.destroy();
    this.#db = await this.connectAs('admin');
  }

  /** Returns a share of the planned duration, within bounds. */
  share(fraction: number, minMs: number, maxMs: number = Infinity): number {
    return Math.round(Math.min(maxMs, Math.max(minMs, this.plan.duration * fraction)));
  }

  async storeIdOf({ name, machine }: Daemon): Promise<number> {
    const address = this.site.address(machine, PORTS.store);
    return demand(
      `the id of ${name}`,
      async () => (await this.admin.stores()).find((one) => one.address === address)?.id,
    );
  }

  /** Waits until the cluster can lose a machine again. */
  async settle(): Promise<void> {
    await demand('a healthy cluster', async () => {
      const { problems, regions, members } = await this.admin.status();
      const left = problems.filter(({ code }) => !HARMLESS_PROBLEMS.has(code));
      if (left.length > 0) {
        throw new Error(left.map(({ code, message }) => `${code}: ${message}`).join('; '));
      }
      const incomplete = regions.withoutLeader + regions.withPendingPeers + regions.underReplicated;
      return regions.total > 0 && incomplete === 0 && members.every((one) => one.isAnswering && one.isVoter);
    });
  }

  /** Runs commands that change users. On a busy machine, the stores can confirm a change later than its command waits. */
  async changeUsers(...lines: readonly string[]): Promise<void> {
    for (const line of lines) {
      await this.site.run(line).catch((error: unknown) => {
        if (
          !(error instanceof CommandFailure && error.exitCode === EXIT_PARTLY && line.startsWith('braid ctl user '))
        ) {
          throw error;
        }
      });
    }
    await demand('the stores to confirm the users', async () => {
      const { documents } = await this.admin.documents.list({ kind: 'User' });
      return documents.every((user) => unconfirmedOf(user).length === 0);
    });
  }

  /** The check gives each process only seconds to answer, so on a busy machine it may have to be repeated. */
  async checkProduction(): Promise<void> {
    const { commands } = this.page.section('Check the result');
    await demand('the check for production to pass', () => this.site.runAll(commands).then(() => true));
  }

  /** Returns the URL of the shop. */
  async startShop(): Promise<string> {
    const main = `${this.site.package}/examples/shop/main.ts`;
    const line = `${asUser('shop')} PORT=0 TIMEOUT_MS=${this.plan.timeout} node '${main}'`;
    const { readyLine } = await this.site.start('shop', 0, line);
    return readyLine.slice(readyLine.indexOf('http:'));
  }

  /** Waits until another order is acknowledged. */
  async awaitOrder(): Promise<void> {
    const { orders } = this.traffic;
    const first = orders.size;
    await demand('an order', () => [...orders.values()].slice(first).some((one) => one.acknowledgedMs !== undefined));
  }

  /** Checks all orders that have been acknowledged so far, while new ones arrive. */
  async audit(): Promise<string> {
    const { orders } = this.traffic;
    const required = [...orders].flatMap(([id, { acknowledgedMs }]) => (acknowledgedMs === undefined ? [] : id));
    const endMs = performance.now() + PATIENCE_MS + orders.size * REDELIVERY_MS_PER_ORDER;
    let tables = await readTables(this.db);
    while (awaitingBills(required, tables).length > 0 && performance.now() < endMs) {
      // Reading all orders takes CPU time from billing.
      await wait(200 + orders.size / 2);
      tables = await readTables(this.db);
    }
    const problems = problemsOf(orders, required, tables);
    if (problems.length > 0) {
      const text = `after "${this.journal.step.name}": ${problems.slice(0, PROBLEMS_SHOWN).join('; ')}`;
      this.journal.findings.push({ verdict: 'wrong-result', text });
      return `the audit found ${problems.length} problems`;
    }
    const balance = tables.balances.find(({ key }) => key[0] === WATCHER)?.value ?? 0;
    await demand('the live view to show the balance', () => this.traffic.liveBalance >= balance).catch(
      (error: unknown) => this.journal.noteFailure('the live view', error),
    );
    return `${required.length} orders audited`;
  }
}
