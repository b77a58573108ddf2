/** The same generated programs run on the last release's SDK and on this build. They must give the same results. */
import { createRequire } from 'node:module';
import { resolve } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import fc from 'fast-check';
import { beforeAll, expect, onTestFinished, test, type TestContext } from 'vitest';
import { bySoak } from '../support/depth.ts';
import { propertySeed } from '../support/replay.ts';
import { TemporaryDirectory, TestCluster } from './cluster.ts';
import { EARLIER_PACKAGE, FAULTY_PACKAGE, unpackLastRelease } from './last-release.ts';
import { observe, type Observed, type Program, programs, type Step, type Version } from './schema-programs.ts';

interface Difference {
  readonly program: Program;
  readonly step: Step;
  readonly before: Observed;
  readonly after: Observed;
}

const differsOnlyInCalls = ({ before, after }: Difference): boolean =>
  isDeepStrictEqual([before.outcome, before.bytes], [after.outcome, after.bytes]);

let cluster: TestCluster;
let runs = 0;

beforeAll(async () => {
  cluster = await TestCluster.start({ stores: 1 });
  return () => cluster[Symbol.asyncDispose]();
});

async function load(dist: string): Promise<Version> {
  const require = createRequire(import.meta.url);
  const sdk = require(`${dist}/index.js`) as Version['sdk'];
  const { msgpack } = require(`${dist}/client/kv/msgpack-codec.js`) as Version;
  const db = await sdk.connect({ pd: cluster.pdAddress });
  onTestFinished(() => db.close());
  return { sdk, msgpack, db };
}

function loadRelease(skip: TestContext['skip'], file?: string): Promise<Version> {
  const into = new TemporaryDirectory();
  onTestFinished(() => into[Symbol.dispose]());
  unpackLastRelease(into, skip, file);
  return load(into.join('dist'));
}

/** Returns the differences of the steps up to the first one that stores other bytes. */
async function compare(older: Version, newer: Version, program: Program): Promise<Difference[]> {
  const sides = [older, newer].map((version) => observe(version, program, `${String(runs++).padStart(6, '0')}/`));
  const found: Difference[] = [];
  for (const step of program.steps) {
    const [before, after] = (await Promise.all(sides.map(async (side) => (await side.next()).value))) as [
      Observed,
      Observed,
    ];
    const difference = { program, step, before, after };
    if (!differsOnlyInCalls(difference) || !isDeepStrictEqual(before.calls, after.calls)) {
      found.push(difference);
    }
    if (!isDeepStrictEqual(before.bytes, after.bytes)) {
      break;
    }
  }
  return found;
}

const seed = propertySeed(20_476) ?? Date.now();

test('this build gives the results of the last release', async ({ skip }) => {
  const [older, newer] = [await loadRelease(skip), await load(resolve('dist'))];
  const options = ['none', 'none', 'none', 'strict', 'encode', 'forgetfulEncode'] as const;
  const property = fc.asyncProperty(programs(options), async (program) => {
    expect(await compare(older, newer, program)).toEqual([]);
  });
  await fc.assert(property, { seed, numRuns: bySoak(500, 2_500), endOnFailure: true });
});

test('against 0.12.0, it finds that 0.13.0 calls a function with its results, and stores a secret', async ({
  skip,
}) => {
  const [older, newer] = [await loadRelease(skip, EARLIER_PACKAGE), await loadRelease(skip, FAULTY_PACKAGE)];
  const found: Difference[] = [];
  for (const program of fc.sample(programs(['none']), { seed, numRuns: 150 })) {
    found.push(...(await compare(older, newer, program)));
  }
  const callsWithResult = ({ program, step, after }: Difference): boolean =>
    program.codec === 'validate' && step.call === 'scan' && after.calls.some((text) => text.includes('userId'));
  const storesSecret = ({ step, before, after }: Difference): boolean =>
    step.call === 'put' && !before.bytes.join().includes('secret') && after.bytes.join().includes('secret');
  expect([found.some(callsWithResult), found.some(storesSecret)]).toEqual([true, true]);
});
