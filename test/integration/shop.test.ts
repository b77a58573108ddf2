/** The example `examples/shop`, against the built package. */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { promisify } from 'node:util';
import { beforeAll, expect, onTestFinished, test } from 'vitest';
import { startCluster } from '../../src/testing/index.ts';
import { ROOT, readText } from '../tidy/source-tree.ts';
import { ensureBuilt, waitFor } from './cluster.ts';

const run = (program: string, args: readonly string[], env = process.env) =>
  promisify(execFile)(program, args, { cwd: ROOT, env }).catch((error: { stdout: string; stderr: string }) => {
    throw new Error(`${error.stdout}${error.stderr}`);
  });

beforeAll(ensureBuilt);

test('the tutorial has at most 1,200 words, and its code is that of the example', () => {
  const tutorial = readText('docs/getting-started/tutorial.md');
  expect(tutorial.split(/\s+/).length).toBeLessThanOrEqual(1_200);
  const source = readText('examples/shop/shop.ts') + readText('examples/shop/shop.test.ts');
  const lines = tutorial.match(/(?<=^```ts\n)[^]*?(?=^```)/gm)!.flatMap((code) => code.split('\n'));
  expect(lines.filter((line) => !source.includes(line.trim()))).toEqual([]);
});

test('it compiles strictly, and its own tests pass', async () => {
  await run('node_modules/.bin/tsc', ['-p', 'examples/shop']);
  const { stdout } = await run(process.execPath, ['--test-reporter=tap', 'examples/shop/shop.test.ts']);
  expect(stdout).toMatch(/^# pass 7\n# fail 0$/m);
});

test('it takes its cluster and its certificate from the environment, and stops on SIGTERM', async () => {
  await using cluster = await startCluster({ stores: 1, users: { shop: { write: [['shop']], groups: ['billing'] } } });
  const envOf = (user?: string): NodeJS.ProcessEnv => {
    const { ca, cert, key } = cluster.tlsFiles(user);
    return {
      ...process.env,
      PORT: '0',
      BRAID_PD: cluster.pd.join(),
      BRAID_TLS_CA: ca,
      BRAID_TLS_CERT: cert,
      BRAID_TLS_KEY: key,
    };
  };
  const main = ['examples/shop/main.ts'];
  await run(process.execPath, [...main, 'set-up'], envOf());
  const shop = spawn(process.execPath, main, { cwd: ROOT, env: envOf('shop'), stdio: ['ignore', 'pipe', 'inherit'] });
  onTestFinished(() => void shop.kill('SIGKILL'));
  const exited = once(shop, 'exit');
  let output = '';
  shop.stdout.on('data', (chunk: Buffer) => (output += chunk.toString()));
  const url = await waitFor('the shop to listen', () => /(http:\S+)\n/.exec(output)?.[1], 120_000);
  const body = JSON.stringify({ name: 'Ann', email: 'ann@example.com' });
  expect(await (await fetch(`${url}/users/ann`, { method: 'PUT', body })).json()).toEqual({ id: 'ann' });
  shop.kill('SIGTERM');
  expect(await exited).toEqual([0, null]);
});
