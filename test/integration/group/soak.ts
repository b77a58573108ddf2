/**
 * Groups read one stream while regions change, and tasks, stores and the PD leader are killed and frozen.
 *
 *   node test/integration/group/soak.ts --minutes 10
 */
import { cpSync, mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { Command } from 'commander';
import { positive } from '../../../src/cli/common-options.ts';
import { type Rng, createRng } from '../../../src/env/rng.ts';
import { type AdminClient, type Braid, BraidError, type Submission } from '../../../src/index.ts';
import { type Program, type TestCluster } from '../cluster.ts';
import { backendsFlag, REGIONS, withGroups } from './backends.ts';
import { KEYS, type Tasks, Writer, keyOf } from './tasks.ts';

interface SoakFlags {
  readonly minutes: number;
  readonly rate: number;
  readonly seed: number;
}

const print = (line: string): boolean => process.stdout.write(`${line}\n`);

const TASKS = 3;
/** On both sides of the session time-out. */
const FROZEN_MS = [3_000, 9_000, 14_000];
const CATCH_UP_MS = 180_000;
const PROBLEMS_SHOWN = 10;

/** Kills a process and starts another, or freezes it for a while. @returns which of the two */
async function hurt(rng: Rng, program: Program, replace: () => unknown): Promise<string> {
  if (rng.chance(0.5)) {
    await program.kill();
    await setTimeout(rng.below(4_000));
    await replace();
    return 'kill -9';
  }
  program.child.kill('SIGSTOP');
  await setTimeout(rng.pick(FROZEN_MS));
  program.child.kill('SIGCONT');
  return 'SIGSTOP';
}

/** Moves a replica, or splits or merges so that there stay about `usual` regions. */
async function changeLayout(rng: Rng, cluster: TestCluster, admin: AdminClient, usual: number): Promise<string> {
  const done = async (what: string, submitted: Promise<Submission>): Promise<string> => {
    const submission = await submitted;
    if (submission.type !== 'started') {
      return 'layout unchanged';
    }
    await admin.waitOperator(submission.operator.id, { timeoutMs: 20_000 });
    return what;
  };
  const { regions } = await admin.regions();
  const key = Buffer.from(keyOf(rng.below(KEYS)));
  const { region } = await admin.region({ key });
  const free = cluster.stores.find(({ id }) => region.peers.every(({ storeId }) => storeId !== id));
  const right = regions[regions.findIndex(({ id }) => id === region.id) + 1];
  if (free !== undefined && rng.chance(0.3)) {
    return done('move', admin.moveRegion(region.id, { fromStore: rng.pick(region.peers).storeId, toStore: free.id }));
  }
  return right !== undefined && regions.length >= usual
    ? done('merge', admin.mergeRegions({ source: region.id, target: right.id }))
    : done('split', admin.splitRegion(region.id, [key]));
}

async function report(tasks: Tasks, writer: Writer): Promise<boolean> {
  const { delivered, repeated, splits, merges, missing, disorder } = await tasks.verdict(writer, CATCH_UP_MS);
  const ended = tasks.all.filter(({ child }) => child.exitCode !== null).map(({ stderr }) => stderr.slice(-500));
  print(
    `${tasks.group}: ${delivered} delivered, ${repeated} repeated, through ${splits} splits and ${merges} merges; ` +
      `${missing.length} missing, ${disorder.length} out of order, ${ended.length} tasks ended by themselves`,
  );
  const problems = [ended, missing, disorder].flatMap((some) => some.slice(0, PROBLEMS_SHOWN));
  for (const problem of problems) {
    print(`  ${problem}`);
  }
  return delivered > 0 && problems.length === 0;
}

function keepEvidence(cluster: TestCluster, groups: readonly Tasks[]): void {
  const kept = mkdtempSync(join(tmpdir(), 'braid-group-soak-'));
  cpSync(cluster.directory.join('log'), kept, { recursive: true });
  for (const { group, directory, all } of groups) {
    cpSync(directory, join(kept, group), { recursive: true });
    writeFileSync(join(kept, `${group}.log`), all.map(({ stderr }) => stderr).join('\n'));
  }
  print(`logs and output: ${kept}`);
}

/** @returns whether every group delivered everything in order */
async function soak(
  cluster: TestCluster,
  db: Braid,
  groups: readonly Tasks[],
  regions: number,
  flags: SoakFlags,
): Promise<boolean> {
  for (const tasks of groups) {
    Array.from({ length: TASKS }, () => tasks.start());
    await tasks.untilReading(regions);
  }
  const admin = db.admin();
  const endMs = performance.now() + flags.minutes * 60_000;
  const counts = new Map<string, number>();
  const count = (what: string): void => {
    counts.set(what, (counts.get(what) ?? 0) + 1);
    print(`${new Date().toISOString()} ${what}`);
  };
  const again = async (name: string, everyMs: number, act: (rng: Rng) => Promise<string>): Promise<void> => {
    const rng = createRng(flags.seed).fork(name);
    for (;;) {
      await setTimeout(Math.max(0, Math.min(everyMs * (0.5 + rng.float()), endMs - performance.now())));
      if (performance.now() >= endMs) {
        return;
      }
      const what = await act(rng).catch((error: unknown) => {
        if (error instanceof BraidError) {
          return 'refused or late';
        }
        throw error;
      });
      count(`${name}: ${what}`);
    }
  };
  await using writer = new Writer(db, flags.rate);
  await Promise.all([
    again('regions', 3_000, (rng) => changeLayout(rng, cluster, admin, regions)),
    again('store', 35_000, (rng) => {
      const store = rng.pick(cluster.stores);
      return hurt(rng, store.program, () => store.start());
    }),
    again('PD leader', 80_000, async (rng) => {
      await admin.status();
      const number = Math.max(0, cluster.pdAddress.split(',').indexOf(admin.leader ?? '')) + 1;
      return hurt(rng, cluster.pdMember(number), () => cluster.startPdMember(number));
    }),
    ...groups.map((tasks) =>
      again(`${tasks.group} task`, 20_000, (rng) => hurt(rng, rng.pick(tasks.running), () => tasks.start())),
    ),
  ]);
  await writer.stop();
  print(
    [...counts]
      .map(([what, times]) => `${what} × ${times}`)
      .toSorted()
      .join('\n'),
  );
  print(`${writer.count} writes acknowledged, ${writer.failed} failed or unknown`);
  const isGood = (await Promise.all(groups.map((tasks) => report(tasks, writer)))).every(Boolean);
  if (!isGood) {
    keepEvidence(cluster, groups);
  }
  return isGood;
}

await new Command('soak')
  .addOption(backendsFlag())
  .option('--minutes <count>', 'of writes and faults', positive, 10)
  .option('--rate <count>', 'writes per second', positive, 50)
  .option('--seed <number>', 'chooses the faults', positive, 1)
  .action(async (flags: SoakFlags & { readonly backends: readonly string[] }) => {
    const isGood = await withGroups(flags.backends, { stores: 4, pdMembers: 3 }, (groups, cluster, db) =>
      soak(cluster, db, groups, REGIONS, flags),
    );
    process.exitCode = isGood ? 0 : 1;
  })
  .parseAsync();
