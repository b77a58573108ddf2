import { expect, test } from 'vitest';
import { connectWith } from '../../../src/client/connect.ts';
import { all } from '../../../src/client/kv/ranges.ts';
import { sleep } from '../../../src/env/clock.ts';
import { type Channel, type Net, RpcError, RpcStatus } from '../../../src/env/net.ts';
import { groupMethods } from '../../../src/rpc/services/group.ts';
import { pdMethods } from '../../../src/rpc/services/pd.ts';
import { MemberPorts } from '../../../src/server/pd/txn-port/member-ports.ts';
import { FakeCluster } from '../client/fake-cluster.ts';
import { VirtualClock } from '../client/virtual-clock.ts';

const netOf = (unaryOf: (address: string) => Channel['unary']): Net =>
  ({ dial: (address: string) => ({ address, unary: unaryOf(address), close: () => {} }) }) as unknown as Net;

test.each([
  ['the leader serves the first request', true, 'far:2'],
  ['a follower serves the next request', false, ''],
])('a late answer about the transaction port of %s', async (_, isLeader, first) => {
  const clock = new VirtualClock();
  const answerMs = 1_200;
  const net = netOf(() => async (_path, _request, { timeoutMs }) => {
    await sleep(clock, Math.min(answerMs, timeoutMs), 'distance');
    if (timeoutMs < answerMs) {
      throw new RpcError(RpcStatus.DEADLINE_EXCEEDED, 'too slow');
    }
    return groupMethods.getTxnPort.reply.encode({ clusterId: '7', memberId: 2, address: 'far:2' });
  });
  const ports = new MemberPorts({ net, clock });
  const ask = () => clock.drive(ports.addressOf({ id: 2, name: 'far', address: 'far:1' }, 7n, isLeader));
  expect(await ask()).toBe(first);
  await clock.advance(answerMs);
  expect(await ask()).toBe('far:2');
});

test('a client finds a distant leader although a nearby member knows none', async () => {
  const cluster = new FakeCluster();
  const { clock } = cluster;
  const { reply } = pdMethods.getMembers;
  const net = netOf((address) => async (...call) => {
    const bytes = await cluster.net.dial('pd:1').unary(...call);
    if (address === 'near:1') {
      return reply.encode({ ...reply.decode(bytes), leader: undefined });
    }
    await sleep(clock, 300, 'distance');
    return bytes;
  });
  const db = await clock.drive(connectWith({ ...cluster.env, net }, { pd: ['near:1', 'pd:1'] }));
  expect(await clock.drive(db.regions(all()))).toHaveLength(1);
});
