/** Runs the examples of a page in an empty project with the built package installed, a link to `examples/`, and a new `braid dev` cluster. */
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { stepsOf } from '../support/manual-page.ts';
import { ROOT } from '../tidy/source-tree.ts';
import { freePortBase, TemporaryDirectory } from './cluster.ts';
import { userEnvironment } from './packages/installation.ts';
import { PageRunner } from './page-runner.ts';

/** @param kafkaPort the port of a running broker, for a page that needs one */
export async function runGuide(page: string, kafkaPort?: number): Promise<void> {
  using directory = new TemporaryDirectory();
  const project = directory.join('project');
  const bin = join(project, 'node_modules/.bin');
  mkdirSync(bin, { recursive: true });
  writeFileSync(join(project, 'package.json'), '{ "type": "module" }\n');
  symlinkSync(ROOT, join(project, 'node_modules/braidkv'));
  symlinkSync(join(ROOT, 'dist/cli/main.js'), join(bin, 'braid'));
  symlinkSync(join(ROOT, 'examples'), join(project, 'examples'));
  symlinkSync(join(ROOT, 'node_modules/age-encryption'), join(project, 'node_modules/age-encryption'));
  symlinkSync(join(ROOT, 'node_modules/zod'), join(project, 'node_modules/zod'));
  const shopPort = await freePortBase(1);
  const env = userEnvironment(directory.join('global'));
  await using runner = await PageRunner.open(project, {
    ...env,
    PATH: `${bin}${delimiter}${env['PATH']}`,
    BRAID_CONTEXTS: directory.join('contexts.yaml'),
    PORT: String(shopPort),
    // npx must use the linked command and never download a package of the same name.
    npm_config_offline: 'true',
  });
  runner.standIn('127.0.0.1:8080', shopPort);
  if (kafkaPort !== undefined) {
    symlinkSync(join(ROOT, 'node_modules/@platformatic'), join(project, 'node_modules/@platformatic'));
    runner.standIn('127.0.0.1:9092', kafkaPort);
  }
  await runner.startServer('braid dev');
  await runner.run(stepsOf(page, true));
}
