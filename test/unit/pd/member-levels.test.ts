import { expect, test } from 'vitest';
import { ProcessManager, type ProcessManagerOptions } from '../../../src/pd/time/process-manager.ts';
import { VirtualClock } from '../client/virtual-clock.ts';

test.each([
  { heardAfterMs: 1_000, older: [] },
  { heardAfterMs: 5_000, older: ['pd2'] },
])('an upgraded member that is heard after $heardAfterMs ms', async ({ heardAfterMs, older }) => {
  const clock = new VirtualClock();
  const levels = [3, 1, 3];
  const keeper = new ProcessManager({
    clock,
    log: { state: { featureLevel: 1, timeReservedMs: 0 } },
    members: () => levels.map((featureLevel, i) => ({ id: i + 1, name: `pd${i + 1}`, sight: { featureLevel } })),
  } as unknown as ProcessManagerOptions);
  const answer = keeper.membersBelow(3);
  await clock.advance(heardAfterMs);
  levels[1] = 3;
  expect(await clock.drive(answer)).toEqual(older);
});
