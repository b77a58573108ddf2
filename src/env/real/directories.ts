/**
 * Directories on the way to a file. Node's own `recursive` never returns when one of them cannot come to be, as behind a
 * link to a disk that is not mounted.
 */
import { chmodSync, mkdirSync, statSync } from 'node:fs';
import { open, rename, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';

const codeOf = (error: unknown): unknown => (error as { readonly code?: unknown } | undefined)?.code;

/** Only the owner may read what holds keys or values. */
export const PRIVATE_DIRECTORY = 0o700;
export const PRIVATE_FILE = 0o600;
const STICKY = 0o1000;

/** Makes a directory and those above it, unless they are there. Throws what the system says. */
export function makeDirectories(path: string, mode?: number): void {
  try {
    makeOne(path, mode);
  } catch (error) {
    const parent = dirname(path);
    if (codeOf(error) !== 'ENOENT' || parent === path) {
      throw error;
    }
    makeDirectories(parent, mode);
    makeOne(path, mode);
  }
}

/** Creates a private directory, or makes an existing one private. One that is shared, or belongs to another account, keeps its mode. */
export function makePrivateDirectory(path: string): void {
  makeDirectories(path, PRIVATE_DIRECTORY);
  const { mode, uid } = statSync(path);
  if (uid === process.getuid?.() && (mode & STICKY) === 0 && (mode & 0o077) !== 0) {
    chmodSync(path, mode & 0o7700);
  }
}

function makeOne(path: string, mode: number | undefined): void {
  try {
    mkdirSync(path, { mode });
  } catch (error) {
    if (codeOf(error) !== 'EEXIST' || !statSync(path).isDirectory()) {
      throw error;
    }
  }
}

/** Makes the names in a directory durable. */
export async function syncDirectory(path: string): Promise<void> {
  if (process.platform === 'win32') {
    // Directories cannot be opened there; the file system keeps the order by itself.
    return;
  }
  await using handle = await open(path, 'r');
  await handle.sync();
}

/** Replaces a small file atomically and durably: after a crash it has either its old or its new content. */
export async function replaceFile(directory: string, name: string, text: string): Promise<void> {
  const temporary = join(directory, `${name}.tmp`);
  await writeFile(temporary, text, { mode: PRIVATE_FILE, flush: true });
  await rename(temporary, join(directory, name));
  await syncDirectory(directory);
}
