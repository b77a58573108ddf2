/**
 * Lines of the sources for the stack of an error that ends the process. Node can do this for every stack, but reads the
 * maps of the whole program when it meets the first one: a server that lost a connection stood still for a second.
 */
import { readFileSync } from 'node:fs';
import { SourceMap, type SourceMapPayload } from 'node:module';
import { dirname, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';

const PLACE = /(file:\/\/)?(\/[^\s():]+\.c?js):(\d+):(\d+)/g;

/** Rewrites the stacks of the error and of its causes. What has no map stays as it is. */
export function nameSourceLines(error: unknown): void {
  const maps = new Map<string, SourceMap | undefined>();
  const seen = new Set<unknown>();
  for (let current = error; current instanceof Error && !seen.has(current); current = current.cause) {
    seen.add(current);
    const stack = current.stack?.replace(PLACE, (place, scheme: string | undefined, path: string, line, column) => {
      const file = scheme === undefined ? path : fileURLToPath(scheme + path);
      if (!maps.has(file)) {
        maps.set(file, readMap(file));
      }
      const entry = maps.get(file)?.findEntry(Number(line) - 1, Number(column) - 1);
      return entry !== undefined && 'originalSource' in entry
        ? `${resolve(dirname(file), entry.originalSource)}:${entry.originalLine + 1}:${entry.originalColumn + 1}`
        : place;
    });
    // Unlike an assignment this never throws: the process has to end, whatever the error is like.
    Reflect.set(current, 'stack', stack);
  }
}

function readMap(file: string): SourceMap | undefined {
  try {
    return new SourceMap(JSON.parse(readFileSync(`${file}.map`, 'utf8')) as SourceMapPayload);
  } catch {
    return undefined;
  }
}
