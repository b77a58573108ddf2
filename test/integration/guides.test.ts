/**
 * Runs the examples of every page under `docs/` that has the marker `<!-- tested -->`, and compares their output. Each
 * page gets an empty project with the built package installed, a link to `examples/`, and a new `braid dev` cluster.
 */
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { expect, test } from 'vitest';
import { stepsOf } from '../support/manual-page.ts';
import { listFiles, readText, ROOT } from '../tidy/source-tree.ts';
import { TemporaryDirectory } from './cluster.ts';
import { userEnvironment } from './packages/installation.ts';
import { PageRunner } from './page-runner.ts';

const PAGES = listFiles('docs').filter((path) => path.endsWith('.md') && /^<!-- tested -->$/m.test(readText(path)));

test('the administration tour is among the tested pages', () => {
  expect(PAGES).toContain('docs/getting-started/administration.md');
});

test.each(PAGES)(
  'the examples of %s work and print what is shown',
  async (path) => {
    using directory = new TemporaryDirectory();
    const project = directory.join('project');
    const bin = join(project, 'node_modules/.bin');
    mkdirSync(bin, { recursive: true });
    writeFileSync(join(project, 'package.json'), '{ "type": "module" }\n');
    symlinkSync(ROOT, join(project, 'node_modules/braidkv'));
    symlinkSync(join(ROOT, 'dist/cli/main.js'), join(bin, 'braid'));
    symlinkSync(join(ROOT, 'examples'), join(project, 'examples'));
    const env = userEnvironment(directory.join('global'));
    await using runner = await PageRunner.open(project, {
      ...env,
      PATH: `${bin}${delimiter}${env['PATH']}`,
      BRAID_CONTEXTS: directory.join('contexts.yaml'),
      // npx must use the linked command and never download a package of the same name.
      npm_config_offline: 'true',
    });
    await runner.startServer('braid dev');
    await runner.run(stepsOf(readText(path), true));
  },
  600_000,
);
