/** PD members as whole processes on the simulated network, with a client that takes timestamps: failovers, priorities, replacements. */
import { expect, test } from 'vitest';
import type { PdClient } from '../../src/client/core/pd-client.ts';
import { MEMBERS_REFRESH_MS } from '../../src/client/core/pd-watch.ts';
import { TIMEOUT_MS_DEFAULT } from '../../src/client/core/defaults.ts';
import { Timestamps } from '../../src/client/core/timestamps.ts';
import { sleep } from '../../src/env/clock.ts';
import { SILENT_LOGGER } from '../../src/env/log.ts';
import { RpcError, RpcStatus, type UnaryHandler } from '../../src/env/net.ts';
import { createRng } from '../../src/env/rng.ts';
import { GetMembersResponse, Member } from '../../src/gen/pdpb.ts';
import { MemberDistances } from '../../src/pd/cluster/member-distances.ts';
import type { PdMember } from '../../src/pd/pd-member.ts';
import { STABLE_MS } from '../../src/pd/replication/succession.ts';
import { pdMethods } from '../../src/rpc/services/pd.ts';
import { PdSimMembers } from '../support/pd-sim-members.ts';
import { storeId } from '../../src/base/ids.ts';
import { Scheduler, SimClock } from './scheduler.ts';
import { SimHost, SimNetwork } from './sim-net.ts';

class World {
  readonly scheduler: Scheduler;
  readonly network: SimNetwork;
  readonly pd: PdSimMembers;
  readonly host: SimHost;
  readonly client: PdClient;
  readonly failures: string[] = [];
  longestMs = 0;

  private constructor(seed: number) {
    const rng = createRng(seed);
    const scheduler = new Scheduler(rng.fork('sched'));
    const network = new SimNetwork(scheduler, rng.fork('net'), {
      delayMs: [0.2, 1],
      retransmitChance: 0,
      resetChance: 0,
    });
    this.scheduler = scheduler;
    this.network = network;
    this.pd = new PdSimMembers({ scheduler, network, rng: rng.fork('members'), count: 3 });
    this.host = new SimHost(network, 'client', 1, new SimClock(scheduler, 1));
    this.client = this.pd.client(this.host, rng.fork('client'));
  }

  static async start(seed: number): Promise<World> {
    const world = new World(seed);
    await world.settle(world.pd.startAll());
    await world.untilVoters(3);
    await world.settle(world.client.connect(TIMEOUT_MS_DEFAULT));
    return world;
  }

  get leader(): PdMember {
    return this.member(this.pd.serving() ?? 0);
  }

  member(number: number): PdMember {
    return this.pd.members[number - 1]?.process?.member as PdMember;
  }

  async run(forMs: number): Promise<void> {
    await this.scheduler.pump(() => false, this.scheduler.nowMs + forMs);
  }

  async until(done: () => boolean, withinMs = 60_000): Promise<void> {
    expect(await this.scheduler.pump(done, this.scheduler.nowMs + withinMs)).toBe(true);
  }

  untilVoters(count: number): Promise<void> {
    return this.until(
      () => this.pd.serving() !== undefined && this.leader.group.membership.confState.voters.length === count,
    );
  }

  async settle<T>(promise: Promise<T>): Promise<T> {
    let isSettled = false;
    void Promise.allSettled([promise]).then(() => (isSettled = true));
    await this.until(() => isSettled);
    return promise;
  }

  /** Takes a timestamp every 100 ms, with the default deadline. */
  async load(): Promise<void> {
    const { clock, net } = this.host;
    const timestamps = new Timestamps({ clock, net, rng: createRng(1), log: SILENT_LOGGER }, this.client);
    for (let i = 0; i < 10_000; i++) {
      const startMs = clock.monoMs();
      await timestamps
        .take({ dueMs: startMs + TIMEOUT_MS_DEFAULT, signal: undefined })
        .catch((error: unknown) => this.failures.push(String(error)));
      this.longestMs = Math.max(this.longestMs, clock.monoMs() - startMs);
      await sleep(clock, 100, 'load');
    }
  }

  freeze(number: number, forMs: number): void {
    this.pd.members[number - 1]?.host?.clock.stall(forMs);
  }

  delay(number: number, oneWayMs: number): void {
    for (const other of ['client', 'pd1', 'pd2', 'pd3']) {
      this.network.line(`pd${number}`, other).shape = { delayMs: oneWayMs, bytesPerSecond: Infinity };
      this.network.line(other, `pd${number}`).shape = { delayMs: oneWayMs, bytesPerSecond: Infinity };
    }
  }

  async prefer(name: string): Promise<void> {
    const { group } = this.leader;
    expect(await this.settle(group.setPriority(name, 101))).toMatchObject({ refusal: { code: 'InvalidArgument' } });
    expect(await this.settle(group.setPriority(name, 5))).toMatchObject({ type: 'ok' });
  }
}

test.each(['killed', 'frozen'])('a %s leader pauses timestamps for little more than the election', async (fault) => {
  const world = await World.start(1);
  void world.load();
  const pausesMs: number[] = [];
  for (let round = 0; round < 9; round++) {
    await world.run(2_000);
    const victim = world.pd.serving() as number;
    world.longestMs = 0;
    if (fault === 'killed') {
      world.pd.crash(victim, 'kill');
      await world.run(5_000);
      await world.settle(world.pd.start(victim));
    } else {
      world.freeze(victim, 5_000);
      await world.run(5_000);
    }
    pausesMs.push(world.longestMs);
  }
  expect(world.failures).toEqual([]);
  expect(pausesMs.toSorted((a, b) => a - b)[4]).toBeLessThan(1_800);
});

test.each(['killed', 'frozen'])(
  'a client has a timestamp as soon as the successor of a %s leader serves',
  async (fault) => {
    const world = await World.start(3);
    const { clock, net } = world.host;
    const timestamps = new Timestamps({ clock, net, rng: createRng(1), log: SILENT_LOGGER }, world.client);
    for (let round = 0; round < 4; round++) {
      await world.run(5_000);
      const victim = world.pd.serving() as number;
      if (fault === 'killed') {
        world.pd.crash(victim, 'kill');
      } else {
        world.freeze(victim, 4_000);
      }
      const taken = timestamps.take({ dueMs: clock.monoMs() + TIMEOUT_MS_DEFAULT, signal: undefined });
      await world.until(() => [1, 2, 3].some((n) => n !== victim && world.member(n).node !== undefined));
      const servingMs = clock.monoMs();
      await world.settle(taken);
      expect(clock.monoMs() - servingMs).toBeLessThan(20);
      if (fault === 'killed') {
        await world.settle(world.pd.start(victim));
      }
    }
  },
);

test.each([220, 450, 700])(
  'a leader with a delay of %i ms gives way permanently, despite its priority',
  async (delayMs) => {
    const world = await World.start(2);
    await world.prefer('pd1');
    void world.load();
    await world.run(1_000);
    world.delay(1, delayMs);
    await world.run(6_000);
    const { term } = world.leader.group;
    await world.run(6 * STABLE_MS);
    expect([world.failures, world.leader.group.term, world.pd.serving() === 1]).toEqual([[], term, false]);
  },
);

test('a starved leader gives way after a few stalls, but not after one', async () => {
  const world = await World.start(2);
  await world.run(1_000);
  const { term } = world.leader.group;
  world.freeze(1, 700);
  await world.run(3_000);
  expect([world.pd.serving(), world.leader.group.term]).toEqual([1, term]);
  for (let stall = 0; stall < 5; stall++) {
    world.freeze(1, 400);
    await world.run(420);
  }
  expect([2, 3]).toContain(world.pd.serving());
});

test.each([
  ['a leader with repeated stalls of 200 ms gives way once, despite its priority', [1], 1],
  ['members that all have stalls of 200 ms keep their leader', [1, 2, 3], 0],
])('%s', async (_, stalled, transfers) => {
  const world = await World.start(2);
  await world.prefer('pd1');
  const { term } = world.leader.group;
  for (const stalls of [40, 100]) {
    for (let i = 0; i < stalls; i++) {
      stalled.forEach((number) => world.freeze(number, 200));
      await world.run(330);
    }
    expect(world.leader.group.term).toBe(term + transfers);
  }
});

test('the members stop connecting to a removed member', async () => {
  const world = await World.start(2);
  world.pd.crash(3);
  await world.run(3_000);
  await world.settle(world.leader.group.removeMember('pd3', false));
  await world.run(5_000);
  const callers = new Set<string>();
  await world.settle(
    new SimHost(world.network, 'pd3', 9, new SimClock(world.scheduler, 9)).net.listen('pd3:2379', {
      unary: new Map(),
      stream: new Map(),
    }),
  );
  world.network.blocks.add((from, to) => to === 'pd3' && !callers.add(from));
  await world.run(10_000);
  expect([...callers]).toEqual([]);
});

test('a call that PD refuses until its deadline reports the refusal, and no unknown outcome', async () => {
  const world = await World.start(2);
  const { host, network, scheduler } = world;
  const leader = { name: 'waiting', clientUrls: ['http://waiting:2379'] };
  const members = GetMembersResponse.encode({
    ...GetMembersResponse.decode(new Uint8Array()),
    header: { clusterId: '1', error: undefined },
    leader: { ...Member.decode(new Uint8Array()), ...leader },
  }).finish();
  const unary = new Map<string, UnaryHandler>([
    [pdMethods.getMembers.path, () => Promise.resolve(members)],
    [pdMethods.allocID.path, () => Promise.reject(new RpcError(RpcStatus.UNAVAILABLE, 'the call is not served yet'))],
  ]);
  const server = new SimHost(network, 'waiting', 9, new SimClock(scheduler, 9));
  await world.settle(server.net.listen('waiting:2379', { unary, stream: new Map() }));
  const client = world.pd.client(host, createRng(1), ['waiting:2379']);
  for (let timeoutMs = 100; timeoutMs < 300; timeoutMs++) {
    const options = { timeoutMs, once: timeoutMs % 2 === 0, hasStrictDeadline: true };
    const call = world.settle(client.call(pdMethods.allocID, { header: client.header(), count: 1 }, options));
    await expect(call).rejects.toThrow('not served yet');
    await expect(call).rejects.toMatchObject({ outcome: 'not-applied' });
  }

  const concurrent = Array.from({ length: 20 }, async (_, i) => {
    await sleep(host.clock, i / 2, 'stagger');
    const options = { timeoutMs: 1_000, once: true, hasStrictDeadline: true };
    return client.call(pdMethods.allocID, { header: client.header(), count: 1 }, options);
  });
  for (const result of await world.settle(Promise.allSettled(concurrent))) {
    expect(result).toMatchObject({ reason: { outcome: 'not-applied' } });
  }
});

test('members that all become slow transfer the leadership at most once', async () => {
  const world = await World.start(8);
  await world.run(1_000);
  const { term } = world.leader.group;
  [1, 2, 3].forEach((number) => world.delay(number, 250));
  await world.run(30_000);
  expect(world.leader.group.term).toBeLessThanOrEqual(term + 1);
});

test('leadership moves to the highest priority, which survives a restart and a change of address', async () => {
  const world = await World.start(3);
  void world.load();
  await world.prefer('pd3');
  await world.until(() => world.pd.serving() === 3, STABLE_MS + 1_000);
  await world.run(1_000);
  expect(world.longestMs).toBeLessThan(500);
  await world.settle(world.leader.group.updateMember({ id: world.leader.id, name: 'pd3', address: 'pd3:2379' }));
  [1, 2, 3].forEach((number) => world.pd.crash(number));
  await world.settle(Promise.all([1, 2].map((number) => world.pd.start(number))));
  await world.untilVoters(3);
  await world.settle(world.pd.start(3));
  await world.until(() => world.pd.serving() === 3, STABLE_MS + 3_000);
});

test('a preferred member that fails for 6 s of every 22 gets the leadership back only when it is stable', async () => {
  const world = await World.start(4);
  await world.prefer('pd1');
  void world.load();
  await world.run(1_000);
  const { term } = world.leader.group;
  for (let round = 0; round < 4; round++) {
    world.freeze(1, 6_000);
    await world.run(22_000);
  }
  expect([world.failures, world.leader.group.term]).toEqual([[], term + 1]);
  await world.until(() => world.pd.serving() === 1, STABLE_MS);
});

test('a preferred member whose disk lags does not get the leadership', async () => {
  const world = await World.start(5);
  await world.prefer('pd2');
  const { term } = world.leader.group;
  world.pd.members[1]?.disk.setBehavior({ writeDelayMs: [3_000, 3_000] });
  await world.run(3 * STABLE_MS);
  expect(world.leader.group.term).toBe(term);
});

test('an idle client follows the replacement of all members, and a restarted one uses the members that it remembers', async () => {
  const world = await World.start(6);
  const { pd, client, host } = world;
  client.followMembers(host.clock);
  for (const old of [1, 2, 3]) {
    await world.settle(pd.join());
    await world.untilVoters(4);
    if (pd.serving() === old) {
      await world.run(1_000);
      expect(world.leader.group.transferLeader(`pd${old + 3}`).type).toBe('ok');
      await world.until(() => pd.serving() === old + 3);
    }
    await world.settle(world.leader.group.removeMember(`pd${old}`, false));
    pd.crash(old);
    await world.run(MEMBERS_REFRESH_MS);
  }
  await world.run(MEMBERS_REFRESH_MS);
  expect(client.members).toEqual(pd.addresses.slice(3));
  await world.settle(
    client.getAllStores(TIMEOUT_MS_DEFAULT).catch((error: Error) => expect(error.message).toContain('no store yet')),
  );

  const restarted = (clusterId: bigint): Promise<string | undefined> => {
    const next = pd.client(host, createRng(1), pd.addresses.slice(0, 3));
    next.remember(clusterId, client.members);
    return world.settle(next.connect(3_000).then(() => next.leader));
  };
  expect(await restarted(client.clusterId)).toBe(`pd${pd.serving()}:2379`);
  await expect(restarted(client.clusterId + 1n)).rejects.toMatchObject({ code: 'Unavailable' });
});

test('a distant leader is reported, but neither one that pauses nor one that is as far as the others', async () => {
  const world = await World.start(7);
  world.client.followMembers(world.host.clock);
  const findings = async (samples: number): Promise<string[]> => {
    await world.run(samples * MEMBERS_REFRESH_MS + 1_000);
    const distances = new MemberDistances();
    distances.note(storeId(1), world.client.roundTrips, 0);
    return distances.problems(world.leader.group.status().members, 0).map(({ message }) => message);
  };
  await world.run(MEMBERS_REFRESH_MS - 100);
  for (let sample = 0; sample < 4; sample++) {
    world.freeze(1, 400);
    await world.run(MEMBERS_REFRESH_MS);
  }
  expect(await findings(0)).toEqual([]);
  world.delay(1, 50);
  expect(await findings(5)).toEqual([
    expect.stringMatching(/pd1 is far from 1 of 1 stores.* 10\d ms, and \d ms to pd[23]/),
  ]);
  [2, 3].forEach((number) => world.delay(number, 40));
  expect(await findings(5)).toEqual([]);
});
