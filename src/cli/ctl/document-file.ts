/** Reads files of documents: several YAML or JSON documents, from a file or from stdin. What they mean is not decided here. */
import { readFile, stat } from 'node:fs/promises';
import { decodeTextFile, TextEncodingError } from '../../base/text-file.ts';
import { InputFileError, UsageError, messageOf } from '../failure.ts';
import { type CliIo, readAll } from '../io.ts';
import { YamlError, parseYaml } from '../../documents/yaml-reader.ts';

/** Largest file that is read. */
export const DOCUMENT_FILE_BYTES_MAX: number = 4 * 1024 * 1024;

const tooLarge = (name: string): InputFileError =>
  new InputFileError(
    `${name} is larger than ${DOCUMENT_FILE_BYTES_MAX} bytes`,
    'split it into several files and apply them one at a time',
  );

async function readBytes(io: CliIo, path: string): Promise<Uint8Array> {
  if (path === '-') {
    const bytes = await readAll(io.stdin, DOCUMENT_FILE_BYTES_MAX);
    if (bytes === undefined) {
      throw tooLarge('stdin');
    }
    return bytes;
  }
  try {
    if ((await stat(path)).size > DOCUMENT_FILE_BYTES_MAX) {
      throw tooLarge(path);
    }
    return await readFile(path);
  } catch (cause) {
    if (cause instanceof InputFileError) {
      throw cause;
    }
    throw new InputFileError(`${path} cannot be read: ${messageOf(cause)}`, 'check the path given with -f', { cause });
  }
}

/** All documents of all files in their order; the items of a list, as "ctl get -o json" prints it, count one by one. */
export async function readDocuments(io: CliIo, paths: readonly string[]): Promise<unknown[]> {
  let documents: unknown[] = [];
  for (const path of paths) {
    const bytes = await readBytes(io, path);
    try {
      documents = documents.concat(parseYaml(decodeTextFile(bytes)).flatMap(itemsOf));
    } catch (cause) {
      if (cause instanceof YamlError || cause instanceof TextEncodingError) {
        const name = path === '-' ? 'stdin' : path;
        const hint = cause instanceof TextEncodingError ? cause.hint : 'documents are YAML or JSON';
        throw new InputFileError(`${name}:${cause.line}: ${cause.message}`, hint, { cause });
      }
      throw cause;
    }
  }
  if (documents.length === 0) {
    throw new UsageError(`${paths.join(', ')} holds no document`, 'add at least one document; see examples/');
  }
  return documents;
}

function itemsOf(document: unknown): readonly unknown[] {
  if (typeof document === 'object' && document !== null) {
    const { kind, items } = document as { readonly kind?: unknown; readonly items?: unknown };
    if (typeof kind === 'string' && kind.endsWith('List') && Array.isArray(items)) {
      return items as unknown[];
    }
  }
  return [document];
}
