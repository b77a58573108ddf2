/** Planted defects that let a merge choose its stores without the rule that all other operators obey, or that keep leaders moving. */
const RULE = 'src/pd/schedule/filter/relocation.ts';

const accepting = (costs) => ({ file: RULE, find: "merge: ['busy'],", replace: `merge: ['busy', ${costs}],` });
const ranking = (replace) => ({ file: RULE, find: '2 * isolationOf(cluster, info) + Number(isOpen)', replace });
const defect = (name, ...edits) => ({ name, room: 'placement', profile: 'placement', edits });

export const PLACEMENT_DEFECTS = [
  defect('merge-undoes-a-repair', accepting("'isolation', 'rule'"), ranking('Number(isOpen)')),
  defect(
    'merge-leaves-a-full-zone',
    {
      file: RULE,
      find: "const isFree = purpose === 'merge' && info.sizeBytes === 1;",
      replace: `if (purpose === 'merge' && info.region.peers.some(({ storeId }) => spaceCost(cluster, storeId, 0))) {
        return relocationCosts(cluster, info, wanted, nowMs).find(({ kind }) => kind === 'full' || kind === 'flapping')?.refusal;
      }
      const isFree = false;`,
    },
    ranking('isOpen ? 1 + isolationOf(cluster, info) : 0'),
  ),
  defect('merge-fills-a-flapping-store', accepting("'flapping'"), ranking('isolationOf(cluster, info)')),
  {
    ...defect('hot-leader-ignores-rules', {
      file: 'src/pd/schedule/scheduler/relief.ts',
      find: '!cluster.rulesWantLeadOn(info, to) || ',
      replace: '',
    }),
    test: 'test/unit/pd/unequal-stores.test.ts',
  },
  {
    ...defect('full-link-is-a-slow-store', {
      file: 'src/pd/cluster/store-health.ts',
      find: 'return isBusiest && !isBeaten ? Math.min(delayMs, 2 * Math.min(...inboundMs)) : delayMs;',
      replace: 'return delayMs;',
    }),
    test: 'test/sim/full-links.test.ts',
  },
];
