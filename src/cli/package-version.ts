/** The version of this package, from its manifest, and where its files are. */
import { readFileSync } from 'node:fs';

/** This module lies two folders deep, as a source and in the bundle of the command. */
export const packageFile = (path: string): URL => new URL(`../../${path}`, import.meta.url);

export function packageVersion(): string {
  const manifest = JSON.parse(readFileSync(packageFile('package.json'), 'utf8')) as { version: string };
  return manifest.version;
}
