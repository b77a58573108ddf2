/** The last moments in which a task may deliver: after them its partitions may be another's. Time is virtual. */
import { describe, expect, test } from 'vitest';
import { SILENT_LOGGER } from '../../src/env/log.ts';
import { EmbeddedSession } from '../../src/taskgroup/embedded/session.ts';
import type { MembershipEvent } from '../../src/taskgroup/membership.ts';
import type { SinkRecord } from '../../src/taskgroup/sink.ts';
import { GroupWorld, type TaskProcess } from '../sim/group/world.ts';
import { sleep } from '../../src/env/clock.ts';

/** The world, with control over when the tasks hear that they are members. */
class LeaseWorld extends GroupWorld {
  /** Undefined: confirmations arrive at once. */
  #held: (() => void)[] | undefined;
  /** When the heartbeat was sent that the newest confirmation answers, held or not. */
  confirmedMs = 0;

  constructor() {
    super(1, 1);
    const join = this.coordinator.join.bind(this.coordinator);
    this.coordinator.join = (wire, options) =>
      join(wire, {
        ...options,
        onEvent: (event) => {
          this.confirmedMs = event.type === 'alive' ? event.sentMs : this.confirmedMs;
          if (event.type === 'alive' && this.#held !== undefined) {
            this.#held.push(() => options.onEvent(event));
          } else {
            options.onEvent(event);
          }
        },
      });
  }

  /** @returns the confirmations from now on, oldest first, each to be delivered by a call */
  holdConfirmations(): (() => void)[] {
    this.#held = [];
    return this.#held;
  }

  async join(sessionTimeoutMs: number = 10_000): Promise<TaskProcess> {
    const process = this.start({ settings: { sessionTimeoutMs } });
    expect(await this.settle(15_000)).toBeUndefined();
    return process;
  }

  runUntil(atMs: number): Promise<void> {
    return this.run(atMs - this.scheduler.nowMs);
  }

  /** Whether a change that is written at this moment reaches the sink within 100 ms. */
  async deliversAt(atMs: number): Promise<boolean> {
    await this.runUntil(atMs);
    const before = this.count('change');
    this.stream.write(1);
    await this.run(100);
    return this.count('change') > before;
  }

  count(type: SinkRecord['type']): number {
    return this.output.filter((record) => record.type === type).length;
  }
}

describe('the lease of a task', () => {
  test.each([
    [30_000, 28_000],
    [10_000, 8_000],
    [5_000, 4_000],
  ])('ends before a session of %i ms does, after %i ms', async (sessionTimeoutMs, leaseMs) => {
    const world = new LeaseWorld();
    await world.join(sessionTimeoutMs);
    const endMs = world.confirmedMs + leaseMs;
    world.holdConfirmations();
    expect([await world.deliversAt(endMs - 110), await world.deliversAt(endMs)]).toEqual([true, false]);
  });

  test('counts from the heartbeat, not from its late confirmation', async () => {
    const world = new LeaseWorld();
    await world.join();
    const held = world.holdConfirmations();
    await world.run(2_000, () => held.length > 0);
    const endMs = world.confirmedMs + 8_000;
    await world.run(5_000);
    held[0]?.();
    expect([await world.deliversAt(endMs - 110), await world.deliversAt(endMs)]).toEqual([true, false]);
  });

  test('is not shortened by an older confirmation that comes last', async () => {
    const world = new LeaseWorld();
    await world.join();
    const held = world.holdConfirmations();
    await world.run(6_000, () => held.length === 4);
    const endMs = world.confirmedMs + 8_000;
    held[3]?.();
    held[0]?.();
    expect(await world.deliversAt(endMs - 110)).toBe(true);
  });

  test('holds watermarks back as it holds changes, and lets both go when it is renewed', async () => {
    const world = new LeaseWorld();
    await world.join();
    const held = world.holdConfirmations();
    await world.runUntil(world.confirmedMs + 7_800);
    // Its position is stored after the lease has ended, and would move the watermark.
    world.stream.write(1);
    await world.run(300);
    const before = [world.count('change'), world.count('watermark')] as const;
    world.stream.write(2);
    await world.run(30_000);
    expect([world.count('change'), world.count('watermark')]).toEqual(before);
    held.at(-1)?.();
    await world.run(1_000);
    expect([world.count('change'), world.count('watermark') > before[1]]).toEqual([before[0] + 1, true]);
  });

  test('keeps a task from delivering after a pause of any length in which it lost its partition', async () => {
    for (let pauseMs = 7_000; pauseMs <= 14_000; pauseMs += 500) {
      const world = new LeaseWorld();
      const paused = await world.join();
      await world.join();
      paused.wire.clock.stall(pauseMs);
      await world.run(10);
      world.stream.write(1);
      await world.run(pauseMs);
      expect(await world.settle(20_000), `after ${pauseMs} ms`).toBeUndefined();
      expect(world.count('change'), `after ${pauseMs} ms`).toBe(1);
    }
  });

  test('the built-in coordinator vouches for the moment of the question, however late it answers', async () => {
    const world = new GroupWorld(1, 1);
    const { clock } = world.connect().wire;
    const askedMs: number[] = [];
    const events: MembershipEvent[] = [];
    const calls = {
      join: () => Promise.resolve(),
      leave: () => Promise.resolve(),
      heartbeat: async () => {
        askedMs.push(clock.monoMs());
        await sleep(clock, 3_000, 'answer');
        return { memberId: 'm', generation: 0, isRebalancing: true, members: [] };
      },
    };
    const options = { taskID: 't', sessionTimeoutMs: 10_000, heartbeatMs: 1_000, onEvent: events.push.bind(events) };
    void new EmbeddedSession({ clock, log: SILENT_LOGGER }, calls as never, options);
    await world.run(7_000);
    expect(events).toEqual(askedMs.slice(0, 2).map((sentMs) => ({ type: 'alive', sentMs })));
    expect(events).toHaveLength(2);
  });
});
