/**
 * Measures merges and moves across distant and slow links, on real processes.
 *
 *   npm run bench:distance -- [CASE...] [--merges 100] [--program MAIN_JS]...
 *
 * Several programs are assigned to PD and the stores in turn, which gives a cluster of mixed versions. Name the older one first.
 */
import { parseArgs } from 'node:util';
import { BUILD } from '../../jepsen-lite/cluster/programs.ts';
import { cutFromPd, type Figures, join, merges, replaceStores } from './cases.ts';

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    merges: { type: 'string', default: '100' },
    program: { type: 'string', multiple: true, default: [BUILD] },
  },
});
const options = { programs: values.program };
const smallRegions = {
  ...options,
  storeSettings: ['raftstore.region-max-size=24MiB', 'raftstore.region-split-size=16MiB'],
};
const overwritten = { dataMib: 87, writeMibPerSecond: 5, overwrites: true, roundTripMs: 200 };

const CASES: Readonly<Record<string, () => Promise<Figures>>> = {
  'merge-50': () => merges(options, 50, Number(values.merges)),
  'merge-150': () => merges(options, 150, Number(values.merges)),
  'merge-300': () => merges(options, 300, Number(values.merges)),
  'join-slow': () =>
    join(smallRegions, { dataMib: 40, writeMibPerSecond: 1.5, overwrites: false, roundTripMs: 2, lineMibPerSecond: 3 }),
  'join-far': () => join(options, { ...overwritten, lineMibPerSecond: 25 }),
  'join-far-fast': () => join(options, { ...overwritten, lineMibPerSecond: 125 }),
  replace: () => replaceStores(options, 1000),
  'cut-pd': () => cutFromPd(options),
};

for (const name of positionals.length === 0 ? Object.keys(CASES) : positionals) {
  const figures = await CASES[name]?.();
  if (figures === undefined) {
    throw new Error(`There is no case "${name}". The cases are: ${Object.keys(CASES).join(', ')}.`);
  }
  const texts = Object.entries(figures).map(
    ([what, n]) => `${what} ${typeof n === 'number' ? Number(n.toFixed(2)) : n}`,
  );
  console.log(`${name}: ${texts.join(', ')}`);
}
// The relays of a cut link keep their sockets open.
process.exit(0);
