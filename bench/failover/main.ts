/** How long calls pause and how many fail while one machine is killed, frozen, slow, throttled or flapping, beside etcd. */
import { Argument, type Command, Option } from 'commander';
import { killServices } from '../../jepsen-lite/cluster/service.ts';
import { count, positive } from '../../src/cli/common-options.ts';
import { findEtcd } from '../etcd/etcd-cluster.ts';
import { note, print, printTable } from '../report.ts';
import { interruption, scratchDirectory } from '../scratch.ts';
import { startBraidSystem } from './braid.ts';
import { startEtcdSystem } from './etcd.ts';
import { FAULTS } from './faults.ts';
import { type Effect, underLoad } from './load.ts';
import type { Role, System } from './system.ts';

const ROLES: Readonly<Record<string, readonly Role[]>> = {
  store: ['store'],
  pd: ['PD leader'],
  both: ['store', 'PD leader'],
};

interface Flags {
  readonly rounds: number;
  readonly victims: string;
  readonly regions?: number;
  readonly short?: boolean;
  readonly etcd: boolean;
  readonly dir: string;
}

interface Row {
  readonly fault: string;
  readonly role: Role;
  /** The number of regions, if idle ones are added. */
  readonly regions?: number;
  readonly braid: Effect[];
  /** etcd has one kind of member, so the rows of a fault share this list. */
  readonly etcd: Effect[];
}

const medianPauseMs = (effects: readonly Effect[]): number =>
  effects.map(({ pauseMs }) => pauseMs).sort((a, b) => a - b)[Math.floor(effects.length / 2)] as number;

const seconds = (ms: number): string => (ms / 1000).toFixed(2);

const pauseText = (effects: readonly Effect[]): string =>
  `${seconds(medianPauseMs(effects))} (${seconds(Math.max(...effects.map(({ pauseMs }) => pauseMs)))})`;

const failedText = (effects: readonly Effect[]): string =>
  `${effects.flatMap(({ failures }) => failures).length} of ${effects.reduce((sum, { calls }) => sum + calls, 0)}`;

function printRows(rows: readonly Row[]): void {
  const ofEtcd = (text: (row: Row) => string) => (row: Row) => (row.etcd.length === 0 ? '-' : text(row));
  printTable<Row>(
    [
      { head: 'FAULT', cell: ({ fault, role, regions }) => `${fault} ${role}${regions ? `, ${regions} regions` : ''}` },
      { head: 'PAUSE IN S, MEDIAN (WORST)', cell: ({ braid }) => pauseText(braid) },
      { head: 'FAILED CALLS', cell: ({ braid }) => failedText(braid) },
      { head: 'ETCD: PAUSE', cell: ofEtcd(({ etcd }) => pauseText(etcd)) },
      { head: 'ETCD: FAILED', cell: ofEtcd(({ etcd }) => failedText(etcd)) },
      {
        head: 'PAUSE RATIO',
        cell: ofEtcd(({ braid, etcd }) => (medianPauseMs(braid) / medianPauseMs(etcd)).toFixed(2)),
      },
    ],
    rows,
  );
}

async function strike(
  name: string,
  system: System,
  { fault, role }: Row,
  round: number,
  { short = false }: Flags,
): Promise<Effect> {
  const victim = await system.nextVictim(role);
  const effect = await underLoad(system, (outage) => FAULTS[fault]!(system, victim, round, outage), short);
  note(
    `${name}, ${fault} ${victim.name}: pause ${pauseText([effect])}, failed ${failedText([effect])} ${effect.failures[0] ?? ''}`,
  );
  return effect;
}

async function run(chosen: readonly string[], flags: Flags): Promise<void> {
  using scratch = scratchDirectory(flags.dir);
  const crashed = new AbortController();
  const stopped = AbortSignal.any([interruption(), crashed.signal]);
  const fail = (error: unknown): void => crashed.abort(error);
  const etcdVersion = flags.etcd ? findEtcd() : undefined;
  note(etcdVersion === undefined ? 'etcd is left out' : `etcd is version ${etcdVersion}`);
  const rows = (chosen.length > 0 ? chosen : Object.keys(FAULTS)).flatMap((fault) => {
    const etcd: Effect[] = [];
    return ROLES[flags.victims]!.map((role): Row => ({ fault, role, braid: [], etcd }));
  });
  const { regions } = flags;
  const grown: Row[] = regions === undefined ? [] : [{ ...(rows[0] as Row), regions, braid: [] }];
  let braid: System | undefined;
  let etcd: System | undefined;
  try {
    braid = await startBraidSystem(scratch.path, fail);
    etcd = etcdVersion === undefined ? undefined : await startEtcdSystem(scratch.path, fail);
    for (let round = 0; round < flags.rounds; round++) {
      for (const row of rows) {
        stopped.throwIfAborted();
        row.braid.push(await strike('braid', braid, row, round, flags));
        if (etcd !== undefined && row.etcd.length === round) {
          row.etcd.push(await strike('etcd', etcd, row, round, flags));
        }
      }
    }
    for (const row of grown) {
      await braid.growTo?.(row.regions as number);
      for (let round = 0; round < flags.rounds; round++) {
        stopped.throwIfAborted();
        row.braid.push(await strike(`braid with ${regions} regions`, braid, row, round, flags));
      }
      rows.push(row);
    }
    printRows(rows);
    const verdict = await braid.verify?.();
    print(`${rows.length * flags.rounds} faults. ${verdict?.text}`);
    const hasFailures = rows.some((row) => row.braid.some(({ failures }) => failures.length > 0));
    process.exitCode = hasFailures || verdict?.isRight === false ? 1 : 0;
  } finally {
    await Promise.allSettled([braid?.close(), etcd?.close()]);
    await killServices();
  }
}

export function define(command: Command): void {
  command
    .addArgument(new Argument('[faults...]', 'default: all').choices(Object.keys(FAULTS)))
    .option('--rounds <count>', 'of each fault; "slow" alternates between CPU and links', positive, 2)
    .addOption(
      new Option('--victims <kind>', 'which leaders of braid fail').choices(Object.keys(ROLES)).default('both'),
    )
    .option('--regions <count>', 'repeat the first row with this many regions, most of them idle', count(4, 100_000))
    .option('--short', 'bring a killed or frozen machine back as soon as the calls have recovered')
    .option('--no-etcd', 'leave out etcd')
    .option('--dir <directory>', 'where files are made; must be on a disk', '.tmp')
    .action(run);
}
