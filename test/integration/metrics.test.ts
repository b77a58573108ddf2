/**
 * Metrics of real processes, and the files of observability/ in a real Prometheus. Alerts fire at once here; with
 * TEST_ALERTS_WAIT=1 they wait as long as their file says.
 */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, writeFileSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { REAL_CONNECTOR } from '../../src/cli/session.ts';
import { all, type Braid, type Submission } from '../../src/index.ts';
import { archiveStreamName } from '../../src/meta/archive.ts';
import { ALERTS, metricsIn, observabilityPath, observabilityText, PANEL_QUERIES } from '../support/observability.ts';
import { readText } from '../tidy/source-tree.ts';
import { runWith } from '../unit/cli/harness.ts';
import { freePort, TestCluster, waitFor } from './cluster.ts';

const LIMIT_MS = 120_000;
const missing = ['prometheus', 'promtool', 'prlimit'].filter((name) => spawnSync(name, ['--version']).status !== 0);
if (missing.length > 0) {
  process.stderr.write(`tests of alerts are skipped: ${missing.join(', ')} not installed\n`);
}

let cluster: TestCluster;
let db: Braid;
let targets: string[];

const pageOf = async (address: string): Promise<string> => (await fetch(`http://${address}/metrics`)).text();
const pages = (): Promise<string[]> => Promise.all(targets.map((address) => pageOf(address)));
const valuesOf = async (series: string): Promise<number[]> =>
  (await pages())
    .flatMap((page) => page.split('\n'))
    .filter((line) => line.startsWith(`${series} `))
    .map((line) => Number(line.slice(series.length)));
const done = (submission: Submission) => db.admin().waitOperator('operator' in submission ? submission.operator.id : 0);

beforeAll(async () => {
  cluster = await TestCluster.start({
    pdMembers: 2,
    storeSettings: ['raftstore.store-heartbeat=500ms'],
    // Counters begin anew with each leader, so a busy machine must not cause an election.
    pdSettings: ['placement.store-disconnected=4s', 'group.election-ticks=50'],
  });
  db = await cluster.client({ timeoutMs: 60_000 });
  targets = [...cluster.pdAddress.split(','), ...cluster.stores.map(({ statusAddress }) => statusAddress)];
  await db.put('k', 'v');
});

afterAll(() => cluster[Symbol.asyncDispose]());

test('splits and a merge are counted once, by the leader, and regions bring no series', async () => {
  // Calls, collections and problems get their series when they first happen.
  const series = async () =>
    (await pages())
      .join('')
      .match(/^braid_(?!grpc_msg|pd_call|process_gc|pd_problem|pd_clock|disk)\S+/gm)
      ?.toSorted();
  const before = await series();
  const admin = db.admin();
  await waitFor('a split', async () =>
    done(await admin.splitRegion((await db.locate('k')).id, ['b', 'c', 'd', 'e'].map(utf8))),
  );
  await waitFor('a merge', async () => {
    const [source, target] = await db.regions(all());
    return done(await admin.mergeRegions({ source: source?.id ?? 0, target: target?.id ?? 0 }));
  });
  await waitFor('all reports', async () => (await valuesOf('braid_pd_regions')).join() === '4');
  expect((await valuesOf('braid_pd_leader')).toSorted((a, b) => a - b)).toEqual([0, 1]);
  for (const counted of [
    'braid_pd_operators_total{type="split",outcome="success"}',
    'braid_pd_operators_total{type="merge",outcome="success"}',
    'braid_pd_merge_phases_total{phase="commit",outcome="done"}',
    'braid_pd_merge_phase_duration_seconds_count{phase="commit"}',
  ]) {
    expect(await valuesOf(counted), counted).toEqual([1]);
  }
  const paths = await waitFor('every store to count its path', async () => {
    const immediate = await valuesOf('braid_raftstore_merges_total{path="immediate"}');
    const caughtUp = await valuesOf('braid_raftstore_merges_total{path="catch-up"}');
    const sums = immediate.map((count, i) => count + (caughtUp[i] ?? 0));
    return sums.includes(0) ? undefined : sums;
  });
  expect(paths).toEqual(cluster.stores.map(() => 1));
  expect(await series()).toEqual(before);
});

test('every stage of a write and every disk is timed', async () => {
  for (const stage of ['wait', 'round', 'append', 'commit', 'apply']) {
    expect(
      Math.max(...(await valuesOf(`braid_raftstore_stage_duration_seconds_sum{stage="${stage}"}`))),
      stage,
    ).toBeGreaterThan(0);
  }
  expect((await valuesOf('braid_engine_sync_duration_seconds_sum')).filter((sum) => sum > 0)).toHaveLength(5);
});

test('a task group shows its task and partitions, and falls behind without one', async () => {
  const reaches = (series: string, least: number) =>
    waitFor(series, async () => ((await valuesOf(series))[0] ?? 0) >= least);
  const labels = 'group="mail",stream="all"';
  await db.admin().streams.create('all');
  const changes = db.changes({ group: 'mail', stream: 'all', sessionTimeoutMs: LIMIT_MS });
  await changes.ready;
  await reaches(`braid_group_tasks{${labels}}`, 1);
  await reaches(`braid_group_partitions{${labels},state="owned"}`, 4);
  await reaches('braid_stream_pinned_seconds{stream="all"}', 0.001);
  await changes.close();
  await reaches(`braid_group_state{${labels},state="empty"}`, 1);
  const [lag = 0] = await valuesOf(`braid_group_lag_seconds{${labels}}`);
  await reaches(`braid_group_lag_seconds{${labels}}`, lag + 0.1);
});

test('an archive shows the age of its restore point and its holes in every view, and is not exported', async () => {
  const { streams } = db.admin();
  const run = (words: string) => runWith(REAL_CONNECTOR, [...words.split(' '), '--pd', cluster.pdAddress]);
  const stream = archiveStreamName('0123456789abcdef');
  const hole = { fromUnixMs: Date.now() - 600_000.5, untilUnixMs: undefined, reason: 'changes were deleted' };
  const report = { location: 's3://backups/shop', newestPointUnixMs: hole.fromUnixMs, holes: [hole] };
  await expect(streams.reportArchive(stream, report)).rejects.toMatchObject({
    message: `there is no stream ${stream}`,
  });
  await streams.create(stream);
  await streams.reportArchive(stream, report);
  expect((await run('ctl check')).stdout).toMatch(
    /ArchiveStale .*s3:\/\/backups\/shop is .*\nArchiveHole .*were deleted/,
  );
  expect((await run('stream list')).stdout).toMatch(/s3:\/\/backups\/shop .* ago +1 \(open\)/);
  expect((await valuesOf(`braid_archive_point_age_seconds{stream="${stream}"}`))[0]).toBeGreaterThan(500);
  expect(await valuesOf(`braid_archive_holes{stream="${stream}",state="open"}`)).toEqual([1]);

  const now = Date.now();
  await streams.reportArchive(stream, { ...report, newestPointUnixMs: now, holes: [{ ...hole, untilUnixMs: now }] });
  expect((await run('ctl check')).stdout).not.toContain('Archive');
  expect((await run(`stream show ${stream}`)).stdout).toContain('changes were deleted');
  expect(await run('ctl export')).toMatchObject({ code: 0, stdout: expect.not.stringContaining(stream) });
});

test('processes serve all that alerts and dashboard name', async () => {
  const served = metricsIn((await pages()).join(''));
  expect(served).toEqual(expect.arrayContaining(metricsIn(observabilityText('alerts.yml') + PANEL_QUERIES.join())));
});

// Needs Prometheus, and Linux to limit the files of a running process.
describe.runIf(missing.length === 0)('Prometheus', () => {
  let address: string;

  async function query(text: string): Promise<readonly unknown[]> {
    const response = await fetch(`http://${address}/api/v1/query?query=${encodeURIComponent(text)}`);
    return ((await response.json()) as { data: { result: unknown[] } }).data.result;
  }
  const found = (text: string) => waitFor(text, async () => (await query(text)).length > 0, LIMIT_MS);
  const alert = (name: string, label = ''): string => `ALERTS{alertstate="firing",alertname="Braid${name}",${label}}`;

  beforeAll(async () => {
    const { directory } = cluster;
    mkdirSync(directory.join('observability'));
    const rules = observabilityText('alerts.yml');
    writeFileSync(
      directory.join('observability/alerts.yml'),
      process.env['TEST_ALERTS_WAIT'] === '1' ? rules : rules.replaceAll(/^ +for: .*\n/gm, ''),
    );
    const config = observabilityText('prometheus.yml')
      .replaceAll('15s', '1s')
      .replace(/targets: .*/, `targets: ${JSON.stringify(targets)}`);
    writeFileSync(directory.join('observability/prometheus.yml'), config);
    address = `127.0.0.1:${await freePort()}`;
    const shown = /^prometheus (.+)$/m.exec(readText('docs/reference/metrics.md'))?.[1]?.split(' ') ?? [];
    const flags = [...shown, '--storage.tsdb.path=tsdb', `--web.listen-address=${address}`];
    const child = spawn('prometheus', flags, { cwd: directory.path, stdio: 'ignore' });
    const ended = once(child, 'exit');
    process.once('exit', () => child.kill('SIGKILL'));
    return async () => {
      child.kill('SIGKILL');
      await ended;
    };
  });

  test('finds nothing wrong with pages, rules and configuration', async () => {
    const promtool = (args: string[], input = '') => {
      const { status, stderr } = spawnSync('promtool', args, { input, encoding: 'utf8' });
      expect([status, stderr]).toEqual([0, '']);
    };
    (await pages()).forEach((page) => promtool(['check', 'metrics'], page));
    promtool(['check', 'rules', '--lint-fatal', observabilityPath('alerts.yml')]);
    promtool(['check', 'config', observabilityPath('prometheus.yml')]);
  });

  test('raises the alert of a stalled store, and takes it back', async () => {
    const { id, program } = cluster.store(3);
    const stalled = alert('StoreStalled', `store="${id}"`);
    await found(`sum(up) == 5 unless on () ALERTS{severity="critical"}`);
    program.child.kill('SIGSTOP');
    await found(stalled);
    await found('braid_pd_unhealthy_regions{reason="majority_at_risk"} == 4');
    program.child.kill('SIGCONT');
    await found(`absent(${stalled})`);
  });

  test('raises the alert of a disk that takes no more, and takes it back', async () => {
    const { statusAddress, program } = cluster.store(2);
    const limitFiles = (bytes: string) => spawnSync('prlimit', [`--pid=${program.child.pid}`, `--fsize=${bytes}:`]);
    const full = alert('StorageError', `instance="${statusAddress}"`);
    expect(await query(full)).toEqual([]);
    limitFiles('1');
    await waitFor('a write', () => db.put('k', 'more'));
    await found(full);
    limitFiles('unlimited');
    await found(`absent(${full})`);
  });

  test('has data for every panel, and for every selector of an alert', async () => {
    const selectors = ALERTS.flatMap(({ expr }) => expr.match(/\b(braid_\w+|up\b)(\{.*?\})?/g) ?? []);
    // This cluster has no certificates; the test of roles looks at their metric.
    for (const text of [...PANEL_QUERIES, ...selectors.filter((one) => !one.startsWith('braid_tls'))]) {
      await found(`last_over_time((${text})[10m:500ms])`);
    }
    expect(await (await fetch(`http://${address}/api/v1/rules`)).text()).not.toContain('"health":"err"');
  });

  test('raises the alert of a store that has used up its capacity', async () => {
    const store = cluster.store(1);
    await store.kill();
    await store.start({ env: { BRAID_STORAGE__CAPACITY: '1B' } });
    await found(`braid_disk_available_bytes{instance="${store.statusAddress}"} == 0`);
    await found(alert('DiskAlmostFull', `instance="${store.statusAddress}"`));
  });

  test('raises the alert of a placement service without a majority, whose member lives and is not ready', async () => {
    await Promise.all([1, 2].map((member) => cluster.pdMember(member).kill()));
    const status = `127.0.0.1:${await freePort()}`;
    await cluster.startPdMember(1, ['--status-addr', status]);
    await found(alert('NoPlacementLeader'));
    const statusOf = async (page: string) => (await fetch(`http://${status}/${page}`)).status;
    expect(await Promise.all(['livez', 'readyz', 'metrics', 'pd/api/v1/members'].map(statusOf))).toEqual([
      200, 503, 200, 404,
    ]);
  });
});
