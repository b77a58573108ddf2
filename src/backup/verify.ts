/** Reads a whole backup and reports every file that is missing or corrupt. It needs no cluster. */
import { EMPTY_BYTES, fromUtf8 } from '../base/bytes.ts';
import { requireKnownOptions } from '../client/core/options.ts';
import type { ObjectStore } from '../objectstore/index.ts';
import { isFileProblem } from './errors.ts';
import { inPhase, type RunOptions } from './events.ts';
import { countEntries, type Manifest, parseManifest } from './format/manifest.ts';
import { isRangeFileName, MANIFEST_FILE } from './format/names.ts';
import { RangeReader } from './format/range-reader.ts';
import { checkedText, readTextBytes } from './format/text-file.ts';
import { BackupReader, type BackupSource, requireListedRange, resolveSource } from './reader.ts';
import { missingManifest, readTar, type TarSource, tarName } from './tar/read-tar.ts';

export interface Verification {
  readonly manifest: Manifest;
  /** One sentence for each file that is missing or corrupt. The backup is intact if there is none. */
  readonly problems: readonly string[];
}

/** @throws BackupError if the source is no backup, is not finished, or has a corrupt manifest */
export async function verifyBackup(source: BackupSource, options: RunOptions = {}): Promise<Verification> {
  requireKnownOptions('verifyBackup', options, ['signal', 'onEvent']);
  const resolved = await resolveSource(source);
  const { manifest, findings } = await ('tar' in resolved
    ? verifyTar(resolved, options)
    : verifyStore(resolved, options));
  return { manifest, problems: findings.filter((finding) => finding !== undefined) };
}

interface Findings {
  readonly manifest: Manifest;
  /** The problem of each file, or undefined if it is intact. */
  readonly findings: readonly (string | undefined)[];
}

async function verifyStore(store: ObjectStore, options: RunOptions): Promise<Findings> {
  await using backup = await BackupReader.open(store);
  const { manifest } = backup;
  const missing = await backup.missingFiles();
  const findings: (string | undefined)[] = [];
  await inPhase('verify', options, async (report) => {
    const totalEntries = countEntries(manifest.files);
    let entries = 0;
    for (const file of manifest.files) {
      const read = async (): Promise<void> => {
        for await (const block of backup.blocks(file)) {
          entries += block.length;
          await report({ entries, totalEntries });
        }
      };
      findings.push(missing.get(file.file) ?? (await problemOf(read)));
    }
  });
  findings.push(await problemOf(() => backup.documents()), await problemOf(() => backup.groups()));
  return { manifest, findings };
}

/** Needs one pass and no temporary space. The manifest comes last, so the files are compared with it afterwards. */
async function verifyTar(source: TarSource, options: RunOptions): Promise<Findings> {
  const intact = new Map<string, Pick<RangeReader, 'head' | 'end'>>();
  const broken = new Map<string, string | undefined>();
  const texts = new Map<string, Uint8Array>();
  await inPhase('verify', options, async (report) => {
    let entries = 0;
    for await (const { name, content } of readTar(source)) {
      const read = async (): Promise<void> => {
        const reader = await RangeReader.open(content, name);
        for await (const block of reader.blocks()) {
          entries += block.length;
          await report({ entries });
        }
        intact.set(name, { head: reader.head, end: reader.end });
      };
      if (isRangeFileName(name)) {
        broken.set(name, await problemOf(read));
      } else {
        texts.set(name, await readTextBytes(content, `${name} in ${tarName(source)}`));
      }
    }
  });
  const manifestBytes = texts.get(MANIFEST_FILE);
  if (manifestBytes === undefined) {
    throw missingManifest(source);
  }
  const manifest = parseManifest(fromUtf8(manifestBytes), `${MANIFEST_FILE} in ${tarName(source)}`);
  const findings: (string | undefined)[] = [];
  for (const file of manifest.files) {
    const found = intact.get(file.file);
    findings.push(
      found === undefined
        ? (broken.get(file.file) ?? `${file.file} is missing`)
        : await problemOf(() => requireListedRange(found, file)),
    );
  }
  for (const { file, sha256 } of [manifest.documents, manifest.groups].filter((listed) => listed !== undefined)) {
    findings.push(await problemOf(() => checkedText(texts.get(file) ?? EMPTY_BYTES, sha256, file)));
  }
  return { manifest, findings };
}

async function problemOf(check: () => unknown): Promise<string | undefined> {
  try {
    await check();
    return undefined;
  } catch (error) {
    if (!isFileProblem(error)) {
      throw error;
    }
    return error.message;
  }
}
