/** Walks through a merge in a temporary cluster: prints each step of a story, and finally checks the client's writes. */
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { Readable } from 'node:stream';
import { AppError } from '../base/app-error.ts';
import { formatNumberOf } from '../base/units.ts';
import { mergeSections } from '../cli/ctl/merge-shapes.ts';
import { UsageError } from '../cli/failure.ts';
import type { CliIo } from '../cli/io.ts';
import { serveDashboard } from '../cli/run/dashboard.ts';
import type { MergeProgress } from '../client/admin/admin-wire.ts';
import { createEngineFactory } from '../engine/index.ts';
import { createPinoLogger, realEnv } from '../env/real/index.ts';
import { createGrpcNet } from '../rpc/grpc/grpc-net.ts';
import { DEFAULT_PD_PROCESS_CONFIG } from '../server/settings.ts';
import { startCluster } from '../testing/index.ts';
import { fitted, wrapped } from './fit.ts';
import { clusterOptions, Stage } from './stage.ts';
import { listed, type Show, STORIES, type Story } from './stories.ts';

const LINE_WIDTH = 110;

const MENU = Object.entries(STORIES)
  .map(([name, { summary }]) => `  npm run tour -- ${name}\n      ${summary}.\n`)
  .join('');

const LEGEND = `In the first table, APPLIED and LAST are indexes of the source's log, and FROM-COMMIT counts the entries that the source took from CommitMerge. The tour holds the merge at each step, so the client waits longer than it would in production.`;

/** It is read for each step, because the reader may resize the terminal. */
const widthOf = ({ stdout }: CliIo): number => stdout.columns || Infinity;

const paragraph = (io: CliIo, text: string): string => wrapped(text, Math.min(LINE_WIDTH, widthOf(io)));

/** @param pause resolves when the reader wants the next step */
function showSteps(stage: Stage, io: CliIo, pause: () => Promise<void>): Show {
  let count = 0;
  return async ({ title, file, tell }) => {
    const read = async (): Promise<[MergeProgress, string] | false> => {
      const merge = await stage.progress();
      const sentence = merge !== undefined && tell(merge);
      return sentence !== false && [merge, sentence];
    };
    const writers = Object.entries(stage.writers);
    await stage.until(`the step "${title}"`, read);
    const reachedMs = stage.clock.monoMs();
    await stage.until('the client', () => writers.every(([, writer]) => writer.hasTriedSince(reachedMs)));
    const [merge, sentence] = await stage.until(`the step "${title}"`, read);
    const client = writers.map(([side, writer]) =>
      paragraph(io, `Client, in the range of the ${side}: ${writer.report()}.`),
    );
    const tables = mergeSections(merge, 'auto').map((table) => fitted(table, widthOf(io)));
    await io.stdout.write(
      [`\nStep ${++count}: ${title}\n`, `${paragraph(io, sentence)}Code: ${file}\n`, ...tables, client.join('')].join(
        '\n',
      ),
    );
    await pause();
    return merge;
  };
}

async function checkWrites(stage: Stage, io: CliIo): Promise<void> {
  const lost = await stage.findLostWrites();
  const count = Object.values(stage.writers).reduce((sum, { acknowledged }) => sum + acknowledged.length, 0);
  for (const [store, keys] of lost) {
    if (keys.length > 0) {
      throw new AppError(
        'TestCluster',
        `store ${store} has lost ${formatNumberOf(keys.length, 'write')}, such as ${keys[0]}`,
        {
          hint: 'report this as a bug',
        },
      );
    }
  }
  await io.stdout.write(
    `\n${paragraph(io, `All ${count} acknowledged writes were read back, with each of the stores ${listed(lost.keys())} as the leader.`)}`,
  );
}

async function playStory(story: Story, io: CliIo, pause: () => Promise<void>): Promise<void> {
  const options = clusterOptions(story.cluster);
  await io.stdout.write(`${story.summary}.\nStarting PD and ${options.stores} stores in a temporary directory.\n`);
  await using cluster = await startCluster(options);
  const env = realEnv({
    net: createGrpcNet({}),
    engines: createEngineFactory(),
    log: createPinoLogger({ level: 'error' }),
  });
  const config = { ...DEFAULT_PD_PROCESS_CONFIG, dashboard: { addr: '127.0.0.1:0', tokenFile: '' } };
  using dashboard = await serveDashboard(env, config, cluster.pd[0] as string);
  const stage = new Stage(cluster, await cluster.admin(), env.clock);
  const play = async (): Promise<void> => {
    await stage.arrange();
    await io.stdout.write(`Dashboard: ${dashboard.url}#/merges\n\n${paragraph(io, LEGEND)}`);
    await story.play(stage, showSteps(stage, io, pause));
    await checkWrites(stage, io);
    await io.stdout.write(`\nThe stories:\n${MENU}`);
  };
  // Ctrl-C must reach the disposal of the cluster, which removes its directory.
  io.signal.throwIfAborted();
  await Promise.race([play(), once(io.signal, 'abort').then(() => io.signal.throwIfAborted())]);
}

/** @param args the name of a story, or `--help` */
export async function runTour(io: CliIo, [name = 'ordinary', ...rest]: readonly string[]): Promise<void> {
  if (name === '--help' || name === '-h') {
    return io.stdout.write(
      `Walks through a region merge in a temporary cluster. In a terminal, it waits for Enter.\n\n${MENU}`,
    );
  }
  const story = Object.hasOwn(STORIES, name) ? STORIES[name] : undefined;
  if (story === undefined || rest.length > 0) {
    const given = JSON.stringify([name, ...rest].join(' '));
    throw new UsageError(`there is no story ${given}`, `choose one of ${Object.keys(STORIES).join(', ')}`);
  }
  const isInteractive = io.isStdinTerminal && io.stdout.isTerminal;
  const lines = isInteractive ? createInterface({ input: Readable.from(io.stdin) })[Symbol.asyncIterator]() : undefined;
  await playStory(story, io, async () => {
    if (lines !== undefined) {
      await io.stdout.write('\nPress Enter to continue. ');
      await lines.next();
    }
  });
}
