/** What an archive loses in a disaster, what it costs the storage, and how long its restore takes. */
import { join } from 'node:path';
import { Argument, type Command, Option } from 'commander';
import { count, duration, positive } from '../../src/cli/common-options.ts';
import { openLocation } from '../../src/objectstore/location.ts';
import { S3Server } from '../../test/support/s3-server.ts';
import { print } from '../report.ts';
import { scratchDirectory } from '../scratch.ts';
import { formatRow } from '../table/rows.ts';
import { type Context, directoryAt, type Location } from './context.ts';
import { idlePart } from './idle.ts';
import { lossPart } from './loss.ts';
import { restorePart } from './restore.ts';

const PARTS = { loss: lossPart, restore: restorePart, idle: idlePart } as const;
type Part = keyof typeof PARTS;

interface Flags extends Omit<Context, 'directory' | 'newLocation'> {
  readonly dir: string;
  readonly s3?: true;
}

async function locationOn(server: S3Server): Promise<Location> {
  const [url, { endpoint }] = [server.newLocation(), server];
  return { args: [url, '--endpoint', endpoint], store: await openLocation(url, { endpoint }) };
}

async function run(parts: readonly Part[], flags: Flags): Promise<void> {
  for (const part of parts.length > 0 ? parts : (Object.keys(PARTS) as Part[])) {
    using scratch = scratchDirectory(flags.dir);
    await using server = flags.s3 && (await S3Server.start());
    let locations = 0;
    const newLocation = (): Promise<Location> =>
      server === undefined
        ? Promise.resolve(directoryAt(join(scratch.path, `location-${++locations}`)))
        : locationOn(server);
    for await (const row of PARTS[part]({ ...flags, directory: join(scratch.path, 'clusters'), newLocation })) {
      print(formatRow(row));
    }
  }
}

export function define(command: Command): void {
  command
    .addArgument(new Argument('[parts...]', 'default: all').choices(Object.keys(PARTS)))
    .option('--disasters <count>', 'in the part "loss"', positive, 10)
    .option('--rounds <count>', 'in the part "restore"', positive, 3)
    .option('--entries <count>', 'of 1 KiB in the part "restore", and as many changes', count(100, 1e9), 1_000_000)
    .addOption(new Option('--idle <duration>', 'of the part "idle"').argParser(duration).default(600_000, '10m'))
    .option('--s3', 'write to SeaweedFS on loopback instead of a directory')
    .option('--data <directory>', 'keeps the archive of the part "restore" for later runs')
    .option('--dir <directory>', 'where files are made; must be on a disk', '.tmp')
    .action(run);
}
