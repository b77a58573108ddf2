/** The issue tracker of `tracker-workload.ts` with `braidkv/table`, against the one that maintains its indexes by hand. */
import { randomBytes } from 'node:crypto';
import type { Operation } from '../../src/cli/bench/workload.ts';
import { arrayKey, type Braid, json, prefix } from '../../src/index.ts';
import { table } from '../../src/table/index.ts';
import { transactInBraid } from '../transactions/transact.ts';
import { type Cluster, openScratch } from './braid.ts';
import { measure, ratioRow } from './compare.ts';
import { type Context, transactionWarmupMs, untilQuiet } from './context.ts';
import type { Row } from './rows.ts';
import { ASSIGNEES, COMMENT, type Issue, keyOf, newIssue, PAGE, STATUSES, Tracker, under } from './tracker-workload.ts';
import { untilPlain } from './versioned.ts';

const LOADERS = 8;
const LOAD_BATCH = 100;
const TEXT_BYTES = 700;

const issuesOf = (db: Braid, tenant: number) =>
  table(db.sub(['tracker', tenant, 'issues']), {
    key: arrayKey('integer'),
    value: json<Issue>(),
    indexes: { status: { fields: { status: 'integer' } }, assignee: { fields: { assignee: 'integer' } } },
  });

type Issues = ReturnType<typeof issuesOf>;

/** The tenants with tables follow those of the other variant. */
function tableOperation(db: Braid, { tenants, issuesEach }: Tracker, tables: readonly Issues[]): Operation {
  return async (random) => {
    const below = (count: number): number => Math.floor(random() * count);
    const [percent, n, id] = [below(100), below(tenants), below(issuesEach)];
    const [status, assignee, newId] = [below(STATUSES), below(ASSIGNEES), Date.now() * 1_000 + below(1_000)];
    const [tenant, stored] = [tenants + n, tables[n] as Issues];
    if (percent < 25) {
      await stored.index('status').page(prefix([status]), { limit: PAGE });
      return;
    }
    await db.transaction(async (tx) => {
      const issues = stored.in(tx);
      const read = async (other?: Promise<unknown>): Promise<Issue> =>
        (await Promise.all([issues.get([id]), other]))[0] as Issue;
      const save = (issue: Issue): Promise<unknown> => issues.put([issue.id], { ...issue, edits: issue.edits + 1 });
      tx.add(keyOf(tenant, 'edits'), 1);
      if (percent < 40) {
        await save((await issues.get([newId])) ?? newIssue(newId, 'It fails. '.repeat(95)));
      } else if (percent < 70) {
        await save({ ...(await read()), status });
      } else if (percent < 90) {
        const issue = await read(tx.page(under(tenant, 'comment', id), { limit: PAGE }));
        tx.put(keyOf(tenant, 'comment', id, issue.comments), COMMENT);
        await save({ ...issue, comments: issue.comments + 1 });
      } else if (percent < 95) {
        const count = issues.index('assignee').count(prefix([assignee]));
        const issue = await read(count);
        await save((await count) < issuesEach ? { ...issue, assignee } : issue);
      } else {
        const issue = await read();
        tx.deleteRange(under(tenant, 'comment', id));
        await save({ ...issue, comments: 0 });
      }
    });
  };
}

async function load(target: Cluster, tracker: Tracker, tables: readonly Issues[]): Promise<void> {
  const { issuesEach } = tracker;
  const tenants = tables.entries();
  const loadTenants = async (): Promise<void> => {
    for (const [tenant, issues] of tenants) {
      for (let first = 0; first < issuesEach; first += LOAD_BATCH) {
        const batch = Array.from({ length: Math.min(LOAD_BATCH, issuesEach - first) }, (_, i) =>
          newIssue(first + i, randomBytes(TEXT_BYTES).toString('base64')),
        );
        await issues.putMany(batch.map((value) => ({ key: [value.id], value })));
        const entries = batch.flatMap(({ id, text }) => tracker.loaded(tenant * issuesEach + id, text));
        await target.putMany?.(entries.map(({ key, value }) => [key, value]));
      }
    }
  };
  await Promise.all(Array.from({ length: LOADERS }, loadTenants));
}

export async function* trackerTablePart(context: Context): AsyncIterable<Row> {
  await using target = await openScratch(context, 'empty');
  const { db, admin } = target;
  const { data } = context;
  const tracker = new Tracker(data.settings.keys / 2);
  const tables = Array.from({ length: tracker.tenants }, (_, n) => issuesOf(db, tracker.tenants + n));
  await load(target, tracker, tables);
  await admin.streams.create('tracker', { range: under() });
  await untilPlain(target);
  await untilQuiet(context);
  const watch = db.watch(under());
  await watch.ready;
  const follow = async (): Promise<never> => {
    for await (const _ of watch);
    throw new Error('the watch has ended');
  };
  const sides = [
    { label: 'table', target, data, operation: tableOperation(db, tracker, tables) },
    { label: 'by hand', target, data, operation: tracker.operation(transactInBraid(db)) },
  ];
  const times = { ...context, warmup: transactionWarmupMs(context) };
  const series = await Promise.race([measure(times, { workload: 'put', clients: 64 }, sides), follow()]);
  yield ratioRow('tracker, 64 callers, with braidkv/table against by hand', series, { atLeast: 0.85 });
}
