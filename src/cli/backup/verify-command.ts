/** `braid backup verify`: reads all of a backup and says what is in it, or what is damaged. */
import type { Command } from 'commander';
import { readAll } from '../io.ts';
import { fromUtf8 } from '../../base/bytes.ts';
import { type App, addCommand } from '../command.ts';
import { EXIT_DONE, EXIT_NO, type ExitCode } from '../exit-code.ts';
import { InputFileError } from '../failure.ts';
import { COMMON_MODES } from '../output/mode.ts';
import { section } from '../output/printer.ts';
import { ProgressLine } from '../output/progress.ts';
import type { Session } from '../session.ts';
import { readArchive } from './archive.ts';
import { contentSingle } from './content.ts';
import {
  MANIFEST_BYTES_MAX,
  MANIFEST_FILE,
  type Manifest,
  isRangeFileName,
  parseManifest,
  tooLarge,
} from './format/manifest.ts';
import { RangeReader } from './format/range-reader.ts';
import { BackupInput, checkRange, requireSameRange, requireSameText } from './input.ts';

export function registerVerifyCommand(backup: Command, app: App): void {
  addCommand<object>(backup, app, {
    usage: 'verify <dir>',
    summary: 'Verify a backup and show its contents or its corrupt files',
    details: 'This command does not need a cluster. The exit code is 5 if anything is corrupt or missing.',
    arguments: { dir: 'directory of a backup, or - for stdin' },
    examples: ['braid backup verify backups/monday', 'braid backup verify - < monday.tar'],
    modes: COMMON_MODES,
    mode: 'table',
    task: ([dir]) => `verify ${dir === '-' ? 'the backup from stdin' : dir}`,
    run: (session, [dir]) => verify(session, dir as string),
  });
}

interface Verified {
  readonly manifest: Manifest;
  /** One sentence for every file that is not as it was written. */
  readonly damage: readonly string[];
}

async function verify(session: Session, dir: string): Promise<ExitCode> {
  const { manifest, damage } = dir === '-' ? await verifyStream(session) : await verifyDirectory(session, dir);
  await session.printer.single(
    contentSingle(manifest, session.options.keyFormat, {
      document: { kind: 'Backup', sound: damage.length === 0, damage },
      fields: [{ name: 'verified', value: damage.length === 0 ? 'the backup is intact' : 'corrupt' }],
      ...(damage.length === 0
        ? {}
        : { sections: [section('Damage', [{ head: 'what', cell: (what: string) => what }], damage)] }),
    }),
  );
  return damage.length === 0 ? EXIT_DONE : EXIT_NO;
}

async function verifyDirectory(session: Session, dir: string): Promise<Verified> {
  await using input = await BackupInput.open(dir);
  const { manifest } = input;
  const damage: string[] = [];
  const total = manifest.files.reduce((sum, { entries }) => sum + entries, 0);
  const progress = new EntryProgress(session, total);
  const missing = await input.missingFiles();
  for (const file of manifest.files) {
    const absence = missing.get(file.file);
    if (absence !== undefined) {
      damage.push(absence);
      continue;
    }
    await noting(damage, async () => {
      await using reader = await input.openRange(file);
      await checkRange(reader, file, (entries) => progress.add(entries));
    });
  }
  await noting(damage, async () => {
    await input.documents();
  });
  await noting(damage, async () => {
    await input.groups();
  });
  await progress.clear();
  return { manifest, damage };
}

/** In one pass: the manifest comes last and says which of the files count. */
async function verifyStream(session: Session): Promise<Verified> {
  const readers = new Map<string, RangeReader>();
  const broken = new Map<string, string>();
  const texts = new Map<string, Uint8Array>();
  const progress = new EntryProgress(session, 0);
  for await (const { name, content } of readArchive(session.io.stdin)) {
    if (!isRangeFileName(name)) {
      const bytes = await readAll(content, MANIFEST_BYTES_MAX);
      if (bytes === undefined) {
        throw tooLarge(`${name} in the stream`);
      }
      texts.set(name, bytes);
      continue;
    }
    const damage: string[] = [];
    await noting(damage, async () => {
      const reader = await RangeReader.open(content, name);
      for await (const block of reader.blocks()) {
        await progress.add(block.length);
      }
      readers.set(name, reader);
    });
    damage.forEach((what) => broken.set(name, what));
  }
  await progress.clear();
  const manifestBytes = texts.get(MANIFEST_FILE);
  if (manifestBytes === undefined) {
    throw new InputFileError(
      'the stream ends without a manifest: the backup is not finished',
      'create the backup again',
    );
  }
  const manifest = parseManifest(fromUtf8(manifestBytes), `${MANIFEST_FILE} in the stream`);
  const damage: string[] = [];
  for (const file of manifest.files) {
    const reader = readers.get(file.file);
    if (reader === undefined) {
      damage.push(broken.get(file.file) ?? `${file.file} is missing`);
    } else {
      await noting(damage, () => requireSameRange(reader, file));
    }
  }
  for (const listed of [manifest.documents, manifest.groups]) {
    if (listed !== undefined) {
      await noting(damage, () => requireSameText(listed.file, listed, texts.get(listed.file) ?? new Uint8Array(0)));
    }
  }
  return { manifest, damage };
}

/** Collects what is wrong with one file and lets the others be looked at. */
async function noting(damage: string[], check: () => void | Promise<void>): Promise<void> {
  try {
    await check();
  } catch (error) {
    if (!(error instanceof InputFileError)) {
      throw error;
    }
    damage.push(error.message);
  }
}

class EntryProgress {
  readonly #session: Session;
  readonly #total: number;
  readonly #line: ProgressLine;
  #entries = 0;

  constructor(session: Session, total: number) {
    this.#session = session;
    this.#total = total;
    this.#line = new ProgressLine(session.io.stderr, session.options.quiet);
  }

  async add(entries: number): Promise<void> {
    this.#session.signal.throwIfAborted();
    this.#entries += entries;
    const count = this.#entries;
    await this.#line.update(() => ({ done: count, total: this.#total, unit: 'entries', count, remark: '' }));
  }

  clear(): Promise<void> {
    return this.#line.clear();
  }
}
