/** A repair that is interrupted while its learner gets the data. */
import { describe, expect, test } from 'vitest';
import type { Operator } from '../../../src/pd/schedule/operator/operator.ts';
import { defaultRule } from '../../../src/pd/schedule/placement/rule.ts';
import { R, S, World, accepted, stepsOf } from './world.ts';

describe.each(['by default', 'under rules'])('%s', (how) => {
  const on = (world: World) => world.placement.controller.runningOn(R(1));
  const patrol = (world: World) => {
    world.beatAll([3]);
    world.placement.tickPatrol();
    world.settle();
  };
  const idOn4 = (world: World) => world.truth(1).region.peers.find(({ storeId }) => storeId === 4)?.id;

  function interrupted() {
    const world = new World({ warmupMaxMs: 0 }, [1, 2, 3, 4]);
    const truth = world.region({ id: 1, on: ['1', '2', '3'] });
    if (how === 'under rules') {
      world.placement.cluster.setRules([
        { ...defaultRule(3), constraints: [{ key: 'a', op: 'not-exists', values: [] }] },
      ]);
    }
    world.advance(world.placement.cluster.config.storeDownMs);
    truth.pending.add(4);
    world.report(1);
    patrol(world);
    const repair = on(world) as Operator;
    expect([stepsOf(repair)[0], world.shape(1)]).toEqual(['add learner on store 4', '1 2 3 4L']);
    accepted(world.placement.transferLeader(R(1), S(2)));
    world.settle();
    expect(repair.status).toBe('replaced');
    return { world, truth, repair, learner: idOn4(world) };
  }

  test('its learner is waited for, and takes the place of the lost voter', () => {
    const { world, truth, learner } = interrupted();
    patrol(world);
    expect([on(world), idOn4(world)]).toEqual([undefined, learner]);
    truth.pending.clear();
    world.report(1);
    patrol(world);
    expect([world.shape(1), idOn4(world)]).toEqual(['1 2 4', learner]);
  });

  test('one that does not get its data in the time of the repair makes room for a new one', () => {
    const { world, truth, repair, learner } = interrupted();
    world.advance(repair.timeoutMs + 1);
    world.report(1);
    patrol(world);
    truth.pending.clear();
    for (let i = 0; i < 3; i++) {
      world.report(1);
      patrol(world);
    }
    expect(world.shape(1)).toBe('1 2 4');
    expect(idOn4(world)).not.toBe(learner);
  });
});
