/** The command `npm run jepsen`: breaks a real cluster while clients use it, and judges what they were told. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { Command, CommanderError, Option } from 'commander';
import { shellWord } from '../src/base/shell-word.ts';
import { positive } from '../src/cli/common-options.ts';
import { EXIT_INTERRUPTED } from '../src/cli/exit-code.ts';
import { Campaign } from './campaigns/campaign.ts';
import { runDefects, TRIALS } from './campaigns/defects.ts';
import { pairsOf, runMatrix } from './campaigns/matrix.ts';
import { REPEATS, runRepeats } from './campaigns/repeat.ts';
import { addDrillCommand } from './drill/command.ts';
import { FAULTS } from './faults/catalogue.ts';
import {
  addClusterFlags,
  addRunFlags,
  basePlan,
  type ClusterFlags,
  namesIn,
  planOf,
  type RunFlags,
  timeFlag,
} from './flags.ts';
import { MERGE_DEFAULTS, MERGE_DEFECTS, mergePlan } from './merge/plan.ts';
import { summaryText, textTable } from './report/tables.ts';
import type { Plan } from './run/plan.ts';
import { readPlan } from './run/record.ts';
import { obstacle } from './run/settle.ts';
import { type FinishedRun, recheck, supervise, type Surroundings } from './run/supervisor.ts';
import { VERDICTS } from './run/verdict.ts';
import { WORKLOADS } from './workloads/catalogue.ts';
import { FAMOUS_FAULTS } from './zoo/famous-faults.ts';
import { storyOf, visitZoo } from './zoo/visit.ts';

const HELP = `
Examples:
  npm run jepsen -- --duration 10m --workload all --fault all --every 5m
  npm run jepsen -- --workload set,lease --fault power-all,cut --times 5
  npm run jepsen -- merge
  npm run jepsen -- drill --duration 1h
  npm run jepsen -- --recheck .tmp/jepsen/seed-1-AbCdEf

Exit codes:
${Object.values(VERDICTS)
  .map(({ exitCode, word, meaning }) => `  ${exitCode}  ${word}: ${meaning}`)
  .toSorted()
  .join('\n')}`;

const interruption = new AbortController();
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) {
  process.on(signal, () => interruption.abort(new Error('interrupted')));
}
const say = (line: string): void => console.error(line);
const surroundingsOf = ({ dir }: Pick<ClusterFlags, 'dir'>): Surroundings => ({
  parent: dir,
  signal: interruption.signal,
  say,
});

async function runOne(flags: RunFlags): Promise<void> {
  const run =
    flags.recheck === undefined
      ? await supervise(flags.again === undefined ? planOf(flags, say) : readPlan(flags.again), surroundingsOf(flags))
      : recheck(flags.recheck);
  printRun(run);
}

function printRun(run: FinishedRun): void {
  if (existsSync(join(run.directory, 'plan.json'))) {
    console.log(
      `report: ${join(run.directory, 'report.html')}\nagain: npm run jepsen -- --again ${shellWord(run.directory)}\n`,
    );
  }
  console.log(summaryText(run));
  process.exitCode = VERDICTS[run.verdict].exitCode;
}

const program = addRunFlags(new Command('jepsen'))
  .description('Breaks a real cluster while clients use it, and judges what they were told.')
  .enablePositionalOptions()
  .exitOverride()
  .addHelpText('after', HELP)
  .hook('preSubcommand', (root) => {
    if (root.options.some((option) => root.getOptionValueSource(option.attributeName()) === 'cli')) {
      root.error('error: the flags of a command must follow its name');
    }
  })
  .action(runOne);

function campaignCommand<Flags>(
  name: string,
  description: string,
  carryOut: (campaign: Campaign, base: Plan, flags: Flags) => Promise<void>,
): Command {
  return addClusterFlags(program.command(name).description(description)).action(async (flags: Flags & ClusterFlags) => {
    const campaign = new Campaign(name, surroundingsOf(flags));
    try {
      await carryOut(campaign, basePlan(flags), flags);
    } finally {
      console.log(campaign.table);
    }
    console.log(`verdict: ${VERDICTS[campaign.verdict].word}`);
    process.exitCode = VERDICTS[campaign.verdict].exitCode;
  });
}

program
  .command('list')
  .description('all workloads and faults')
  .action(() => {
    console.log(textTable(WORKLOADS.map(({ name, about }) => ({ workload: name, promise: about }))));
    console.log(textTable(FAULTS.map(({ name, about }) => ({ fault: name, what: about }))));
  });

campaignCommand<{ workload?: string[]; fault?: string[]; pairs: number; duration: number }>(
  'matrix',
  'pairs of a workload and a fault, each on a fresh cluster',
  (campaign, base, flags) => {
    const { workload: workloads = namesIn(WORKLOADS)('all'), fault: faults = namesIn(FAULTS)('all') } = flags;
    const pairs = pairsOf(base, workloads, faults);
    faults
      .filter((name) => !pairs.some(({ fault }) => fault === name))
      .forEach((name) => say(`left out: ${obstacle({ ...base, workloads }, name)}`));
    return runMatrix(campaign, base, pairs.slice(0, flags.pairs), flags.duration);
  },
)
  .addOption(timeFlag('--duration', 'of all pairs together; longer if a fault needs that to have an effect', 3_600_000))
  .option('--pairs <count>', 'how many; another --seed takes others', positive, 64)
  .option('--workload <names>', 'only these', namesIn(WORKLOADS))
  .option('--fault <names>', 'only these', namesIn(FAULTS));

campaignCommand<{ fault?: string[]; times?: number }>(
  'repeat',
  'faults many times over, with the time from each to the first success',
  (campaign, base, { fault = Object.keys(REPEATS), times }) =>
    runRepeats(campaign, base, Object.fromEntries(fault.map((name) => [name, times ?? REPEATS[name] ?? 20]))),
)
  .option(
    '--fault <names>',
    `default: ${Object.entries(REPEATS)
      .map(([name, times]) => `${name} ${times} times`)
      .join(', ')}`,
    namesIn(FAULTS),
  )
  .option('--times <count>', 'of each; default for other faults: 20', positive);

function huntCommand<T extends { readonly name: string }>(
  name: string,
  description: string,
  catalogue: readonly T[],
  carryOut: (campaign: Campaign, base: Plan, chosen: readonly T[], limitMs: number) => Promise<void>,
): void {
  campaignCommand<{ only?: string[]; limit: number }>(name, description, (campaign, base, { only, limit }) =>
    carryOut(
      campaign,
      base,
      catalogue.filter((one) => only?.includes(one.name) ?? true),
      limit,
    ),
  )
    .option('--only <names>', 'only these', namesIn(catalogue))
    .addOption(timeFlag('--limit', 'how long each defect is looked for', 1_200_000));
}

huntCommand('defects', 'plants defects in the product; runs must find each', TRIALS, runDefects);
huntCommand(
  'famous',
  'faults of other systems: each script must pass, and fail without the guard',
  FAMOUS_FAULTS,
  visitZoo,
);

addClusterFlags(program.command('merge'), MERGE_DEFAULTS)
  .description('kills, pauses and stalls a store at each phase of a merge, for about three minutes')
  .option('--workload <names>', 'separated by commas', namesIn(WORKLOADS), MERGE_DEFAULTS.workloads)
  .option('--times <count>', 'how often each fault must hit each phase; 3 gives the victim every role', positive, 1)
  .addOption(
    new Option('--defect <name>', `plant a defect, such as ${Object.values(MERGE_DEFECTS).join(', ')}`).conflicts(
      'program',
    ),
  )
  .action(async (flags: ClusterFlags & Pick<RunFlags, 'workload' | 'times' | 'defect'>) => {
    const plan = mergePlan({ ...basePlan(flags), workloads: flags.workload, times: flags.times, defect: flags.defect });
    printRun(await supervise(plan, surroundingsOf(flags), 'merge'));
  });

addDrillCommand(program, surroundingsOf);

program
  .command('stories')
  .description('of each famous fault: where it was seen, its trigger, the promise and the guard')
  .action(() => console.log(FAMOUS_FAULTS.map(storyOf).join('\n\n')));

try {
  await program.parseAsync();
} catch (error) {
  if (!(error instanceof CommanderError)) {
    say(`error: ${error instanceof Error ? error.message : String(error)}`);
  }
  process.exitCode = error instanceof CommanderError && error.exitCode === 0 ? 0 : VERDICTS.invalid.exitCode;
}
if (interruption.signal.aborted && process.exitCode === VERDICTS.invalid.exitCode) {
  process.exitCode = EXIT_INTERRUPTED;
}
