/** The settings of a group as the cluster keeps them, checked on their way in and on their way out. */
import { badAddress } from './address-options.ts';
import { ALLOWED_CONFIG, DEFAULT_GROUP_CONFIG, type GroupConfig, skippedIds } from './config.ts';
import { allowedOf, demand, groupSettings } from './settings.ts';
import { parseSink } from './sinks/target.ts';

/** Readers of the cluster see the text, and the cluster must not choose which file of a task's machine is sent where. */
function requireNoSecret(sink: string, flag: string, variable: string): void {
  const target = parseSink(sink);
  const secret =
    target.kind === 'webhook'
      ? (target.user ?? target.tokenFile)
      : target.kind === 'kafka'
        ? (target.address.sasl ?? target.address.tls?.key)
        : undefined;
  if (secret !== undefined) {
    throw badAddress(
      'a sink that contains a password, token or key cannot be stored in the cluster',
      `give it to each task: "braid group run ${flag}", or the variable ${variable}`,
    );
  }
}

/** @throws AppError `InvalidArgument` */
export function checkConfig(config: Partial<GroupConfig>): void {
  const { tasksMin, tasksMax } = { ...DEFAULT_GROUP_CONFIG, ...allowedOf(ALLOWED_CONFIG, config) };
  demand(tasksMin <= tasksMax, `tasksMin is ${tasksMin}, above tasksMax of ${tasksMax}`);
  groupSettings(config);
  if (config.sink !== undefined) {
    demand(typeof config.sink === 'string', 'sink must be a string, such as jsonl:./out');
    requireNoSecret(config.sink, '--sink', 'BRAID_SINK');
  }
  const { deadLetter = '', skipRecords = '', keyIndex = '' } = config;
  demand(
    [deadLetter, skipRecords, keyIndex].every((text) => typeof text === 'string'),
    'deadLetter, skipRecords and keyIndex must be strings',
  );
  if (deadLetter !== '') {
    requireNoSecret(deadLetter, '--dead-letter', 'BRAID_DEAD_LETTER');
  }
  skippedIds(config);
}

/** In the order of names, so that equal settings have one text. Null removes a setting. @throws AppError `InvalidArgument` */
export function configText(...layers: readonly object[]): string {
  const given = new Map(layers.flatMap((layer) => Object.entries(layer)).filter(([, value]) => value !== undefined));
  const config = Object.fromEntries(
    [...given].filter(([, value]) => value !== null).sort(([a], [b]) => (a < b ? -1 : 1)),
  );
  checkConfig(config);
  return JSON.stringify(config);
}
