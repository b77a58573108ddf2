/** The wall clock of one process is wrong. That of the machine is never touched. */
import type { Member } from '../cluster/member.ts';
import { within } from '../run/waiting.ts';
import { aLeader, type Effect, type Fault, inTurn, placementLeader, type Strike } from './fault.ts';
import { around, disturb } from './links.ts';

const HOUR_MS = 3_600_000;
const OFFSETS_MS = [-4 * HOUR_MS, 4 * HOUR_MS, -30_000, 30_000];
const NOTICE_LIMIT_MS = 8000;
const STROBE_MS = 70;

async function jump(strike: Strike, victim: Member, isStrobing = false): Promise<Effect> {
  const offsetMs = inTurn(strike, OFFSETS_MS);
  victim.setClock(offsetMs);
  const strobe = isStrobing ? setInterval(() => victim.setClock(strike.rng.pick([0, offsetMs])), STROBE_MS) : undefined;
  strike.hit(`${victim.name} by ${offsetMs / 1000} s`);
  const seenMs = await within(NOTICE_LIMIT_MS, async () =>
    (await strike.admin.status()).processes?.list
      .map(({ clockDifferenceMs }) => clockDifferenceMs ?? 0)
      .find((differenceMs) => differenceMs / offsetMs > 0.5),
  );
  await strike.hold(1000, 3000);
  clearInterval(strobe);
  victim.setClock(0);
  return seenMs !== undefined && `the cluster saw a clock off by ${Math.round(seenMs / 1000)} s`;
}

/** All that can make a leader believe in a lease that is over. */
async function oversleep(strike: Strike): Promise<Effect> {
  const { layout } = strike;
  const victim = aLeader(strike);
  let wasDeposed = false;
  victim.setClock(-HOUR_MS);
  const toll = await disturb(strike, around(strike, victim.name), { type: 'cut' }, async () => {
    await victim.stopWhile(async () => {
      wasDeposed =
        (await within(NOTICE_LIMIT_MS, () => layout.look().then(() => layout.ledBy(victim.storeId).length === 0))) ===
        true;
      await strike.hold(1000, 1500);
    });
    await strike.hold(1000, 1500);
  });
  victim.setClock(0);
  return wasDeposed && toll && `others led when it woke; ${toll}`;
}

export const CLOCK_FAULTS: readonly Fault[] = [
  {
    name: 'clock-jump',
    about: 'the clock of a leader jumps by 30 s or 4 h, either way',
    layer: 'clock',
    strike: (strike) => jump(strike, aLeader(strike)),
  },
  {
    name: 'clock-strobe',
    about: 'it jumps there and back many times a second',
    layer: 'clock',
    strike: (strike) => jump(strike, aLeader(strike), true),
  },
  {
    name: 'clock-pd',
    about: 'the clock of the PD leader jumps',
    strike: async (strike) => jump(strike, await placementLeader(strike)),
  },
  {
    name: 'oversleep',
    about: 'a leader sleeps through an election, and wakes cut off with its clock set back',
    needs: ['cuts'],
    strike: oversleep,
  },
];
