/** What `braid offline load` reads: a backup, as a directory or an archive, or rows as a dump has them. */
import { stat } from 'node:fs/promises';
import { EMPTY_BYTES } from '../../base/bytes.ts';
import { FULL_RANGE } from '../../base/key-range.ts';
import { ENTRY_BYTES_MAX, KEY_BYTES_MAX } from '../../client/core/defaults.ts';
import type { LoadSource } from '../../offline/load-write.ts';
import { BackupReader } from '../../backup/reader.ts';
import { InputFileError } from '../failure.ts';
import { checkFile } from '../import/check.ts';
import { DumpedRowMapper } from '../import/dumped-row.ts';
import { LINE_BYTES_MAX } from '../import/limits.ts';
import { type ImportSource, openSource } from '../import/source.ts';
import type { Session } from '../session.ts';

const TAR_MAGIC = 'ustar';
const TAR_MAGIC_AT = 257;

/** @param name a path, or `-` for standard input @throws InputFileError */
export async function openLoadSource(session: Session, name: string): Promise<LoadSource> {
  if (name !== '-' && (await stat(name).catch(() => undefined))?.isDirectory() === true) {
    return ofBackup(await BackupReader.open(name));
  }
  const file = await openSource(session.io, name);
  let source: LoadSource | undefined;
  try {
    if (await isArchive(file)) {
      return ofBackup(await BackupReader.open({ tar: file.content() }));
    }
    source = await ofRows(session, file);
    return source;
  } finally {
    if (source === undefined) {
      await file[Symbol.asyncDispose]();
    }
  }
}

async function isArchive(file: ImportSource): Promise<boolean> {
  for await (const part of file.content()) {
    // Text has no zero bytes, and the name in a tar header is padded with them.
    const head = Buffer.from(part.subarray(0, TAR_MAGIC_AT + TAR_MAGIC.length));
    return head.includes(0) && head.toString('latin1', TAR_MAGIC_AT) === TAR_MAGIC;
  }
  return false;
}

const ofBackup = (input: BackupReader): LoadSource => ({
  ranges: input.manifest.ranges,
  async *rows() {
    for (const file of input.manifest.files) {
      yield* input.blocks(file);
    }
  },
  [Symbol.asyncDispose]: () => input[Symbol.asyncDispose](),
});

async function ofRows(session: Session, file: ImportSource): Promise<LoadSource> {
  const limits = { keyBytesMax: KEY_BYTES_MAX, entryBytesMax: ENTRY_BYTES_MAX };
  const keyFormat = session.options.inputKeyFormat;
  const { mappedRows } = await checkFile(file, {
    format: 'rows',
    recordCharsMax: LINE_BYTES_MAX,
    // Expiry is judged by the time of each region, not by the clock of this machine.
    mapperOf: ({ layout }) => new DumpedRowMapper({ ...limits, keyPrefix: EMPTY_BYTES, keyFormat, nowMs: 0, layout }),
    onProgress: () => Promise.resolve(session.signal.throwIfAborted()),
  });
  return {
    ranges: [FULL_RANGE],
    async *rows() {
      for await (const block of mappedRows()) {
        yield block.map((mapped) => {
          if (mapped.type === 'reject') {
            throw new InputFileError(
              `line ${mapped.reject.line} is not a row: ${mapped.reject.reason}`,
              'give rows as "braid offline dump" prints them; "braid import FILE --dry-run --print" converts CSV and JSON',
            );
          }
          return mapped.row;
        });
      }
    },
    [Symbol.asyncDispose]: () => file[Symbol.asyncDispose](),
  };
}
