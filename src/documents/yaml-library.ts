/**
 * Loads the YAML package on its first use, because most commands never need it. In the SDK, `scripts/bundle-library.js` replaces
 * this file with a plain import.
 */
import { createRequire } from 'node:module';
import type * as Yaml from 'yaml';

const load = createRequire(import.meta.url);

export const yamlLibrary = (): typeof Yaml => load('yaml') as typeof Yaml;
