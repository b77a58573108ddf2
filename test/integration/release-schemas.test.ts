/** The same generated programs run on the last release's SDK and on this build. Each difference must be a corrected wrong result. */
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

const isRead = ({ call }: Step): boolean => call === 'get' || call === 'scan';
const isRefusal = ({ outcome }: Observed): boolean => outcome.startsWith('InvalidArgument');
const differsOnlyInCalls = ({ before, after }: Difference): boolean =>
  isDeepStrictEqual([before.outcome, before.bytes], [after.outcome, after.bytes]);
const converts = ({ transform, fields }: Program): boolean =>
  transform !== 'none' || fields.some((name) => name !== 'count');
const written = ({ step }: Difference, { stored }: Observed) => stored[step.key === 'a' ? 0 : 1] ?? {};

/** The wrong results of the last release. Empty this list at each release. */
const CORRECTIONS: Record<string, (difference: Difference) => boolean> = {
  'a read called the function with values that were not stored': (one) =>
    differsOnlyInCalls(one) && isRead(one.step) && isDeepStrictEqual(one.after.calls, storedTexts(one)),
  'the trials of a conversion happened at the read, and not at the write': (one) =>
    differsOnlyInCalls(one) && !isRead(one.step) && converts(one.program),
  'a computed field was stored': (one) => {
    const { plain, userId, ...rest } = written(one, one.before);
    return (plain ?? userId) !== undefined && !isRefusal(one.after) && sameRow(rest, written(one, one.after));
  },
  'a null was replaced by a generated value': (one) =>
    one.program.option === 'none' &&
    written(one, one.after)['endedAt'] === null &&
    String(written(one, one.before)['endedAt']).startsWith('generated'),
  'a field that encode forgot was lost': ({ program, before, after }) =>
    program.option === 'forgetfulEncode' && !isRefusal(before) && after.outcome.includes('status would not read back'),
  'NaN was stored as null': ({ program, step, before, after }) =>
    program.option !== 'none' &&
    Number.isNaN(step.row['ratio']) &&
    !isRefusal(before) &&
    after.outcome.includes('ratio would not'),
  'validate could not be combined with strict or encode': ({ program, before }) =>
    program.codec === 'validate' && before.outcome.includes('must be a Standard Schema'),
};

const withoutNumbers = (value: unknown): string => JSON.stringify(value).replaceAll(/generated-\d+/g, 'generated');
const sameRow = (a: object, b: object): boolean =>
  isDeepStrictEqual(JSON.parse(withoutNumbers(a)), JSON.parse(withoutNumbers(b)));

/** The values that a read has found, as its function receives them. */
function storedTexts({ step, after }: Difference): string[] {
  const rows = step.call === 'scan' ? after.stored : [after.stored[step.key === 'a' ? 0 : 1]];
  const texts = rows.flatMap((row) =>
    row ? withoutNumbers({ ...row, ...(Number.isNaN(row['ratio']) && { ratio: 'NaN' }) }) : [],
  );
  return after.outcome.startsWith('Codec') ? texts.slice(0, after.calls.length) : texts;
}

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

const correctionOf = (difference: Difference): string | undefined =>
  Object.keys(CORRECTIONS).find((name) => CORRECTIONS[name]!(difference));

const seed = propertySeed(20_476) ?? Date.now();

test('this build differs from the last release only in corrected wrong results', async ({ skip }) => {
  const [older, newer] = [await loadRelease(skip), await load(resolve('dist'))];
  const corrected = new Set<string | undefined>();
  const options = ['none', 'none', 'none', 'strict', 'encode', 'forgetfulEncode'] as const;
  const property = fc.asyncProperty(programs(options), async (program) => {
    const differences = await compare(older, newer, program);
    differences.forEach((difference) => corrected.add(correctionOf(difference)));
    expect(differences.filter((difference) => correctionOf(difference) === undefined)).toEqual([]);
  });
  await fc.assert(property, { seed, numRuns: bySoak(500, 2_500), endOnFailure: true });
  expect(corrected).toEqual(new Set(Object.keys(CORRECTIONS)));
});

test('against 0.12.0, it finds that 0.13.0 calls a function with its results, and stores a secret', async ({
  skip,
}) => {
  const [older, newer] = [await loadRelease(skip, EARLIER_PACKAGE), await loadRelease(skip, FAULTY_PACKAGE)];
  const found: Difference[] = [];
  for (const program of fc.sample(programs(['none']), { seed, numRuns: 150 })) {
    found.push(...(await compare(older, newer, program)).filter((one) => correctionOf(one) === undefined));
  }
  const callsWithResult = ({ program, step, after }: Difference): boolean =>
    program.codec === 'validate' && step.call === 'scan' && after.calls.some((text) => text.includes('userId'));
  const storesSecret = ({ step, before, after }: Difference): boolean =>
    step.call === 'put' && !before.bytes.join().includes('secret') && after.bytes.join().includes('secret');
  expect([found.some(callsWithResult), found.some(storesSecret)]).toEqual([true, true]);
});
