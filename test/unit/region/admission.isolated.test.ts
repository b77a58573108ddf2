/** A refusal that is added to admission in one place holds whether the fast path is on or off. */
import { describe, expect, vi } from 'vitest';
import { regionId } from '../../../src/base/ids.ts';
import type * as ReadAdmission from '../../../src/region/read/admit.ts';
import type * as WriteAdmission from '../../../src/region/write/admit.ts';
import { scenario } from '../../scenario/support/scenario.ts';

const isForbidden = vi.hoisted(() => (key: Uint8Array) => Buffer.from(key).toString() === 'forbidden');
const NEW_REFUSAL = vi.hoisted(() => ({ error: { type: 'server-is-busy', reason: 'a new rule', backoffMs: 0 } }));

vi.mock('../../../src/region/write/admit.ts', async (original) => {
  const actual = await original<typeof WriteAdmission>();
  return {
    ...actual,
    writeObstacle: (...[replica, request]: Parameters<typeof actual.writeObstacle>) =>
      request.ops.some((op) => 'key' in op && isForbidden(op.key))
        ? NEW_REFUSAL
        : actual.writeObstacle(replica, request),
  };
});

vi.mock('../../../src/region/read/admit.ts', async (original) => {
  const actual = await original<typeof ReadAdmission>();
  return {
    ...actual,
    readObstacle: (...[replica, request]: Parameters<typeof actual.readObstacle>) =>
      request.keys.some(isForbidden) ? NEW_REFUSAL : actual.readObstacle(replica, request),
  };
});

describe.each([true, false])('with the fast path on: %s', (isOn) => {
  const config = {
    deputyFromRegions: Number(isOn),
    consistencyCheckMs: 0,
    maintenanceTickMs: 60_000,
    pdHeartbeatMs: 60_000,
  };

  scenario(
    'a new rule refuses 40 of 40 puts and reads',
    { levelAtMs: 0, isExact: true, seedsMax: 2, config },
    async (s) => {
      const slot = () => s.cluster.store(1).mailboxes.replicas.get(regionId(1))!;
      await s.cluster.advance(1_200);
      const answers: string[] = [];
      for (let i = 0; i < 80; i++) {
        for (let put = 0; put === 0 || (put < 40 && isOn && slot().fastPath === undefined); put++) {
          await s.cluster.advance(30);
          await s.put('allowed', `${i}.${put}`);
        }
        expect(slot().fastPath !== undefined).toBe(isOn);
        const { region } = slot().fsm.replica;
        const ticket = i % 2 === 0 ? s.askWrite(1, region, 'forbidden', 'x') : s.askRead(1, region, 'forbidden');
        await s.cluster.until('the request is answered', () => ticket.answers.length > 0);
        answers.push(...ticket.answers);
      }
      expect(answers).toEqual(Array.from({ length: 80 }, () => 'server-is-busy'));
    },
  );
});
