import { expect, test } from 'vitest';
import { type Logger, SILENT_LOGGER } from '../../../src/env/log.ts';
import { createRng } from '../../../src/env/rng.ts';
import { EMPTY_MEMBERSHIP } from '../../../src/pd/replication/membership.ts';
import { newMessage } from '../../../src/raft/message.ts';
import { MsgType } from '../../../src/raft/types.ts';
import { GroupLink } from '../../../src/server/pd/replication/group-link.ts';
import { ManualClock } from '../../support/manual-clock.ts';
import { FakeNet } from '../client/fake-net.ts';

test('a member that may have moved is looked for elsewhere, and the log says where', async () => {
  const clock = new ManualClock();
  const tried = new Set<unknown>();
  const note: Logger['warn'] = ({ to }) => tried.add(to);
  const self = { id: 1, name: 'pd1', address: 'home:1' };
  const link = new GroupLink({
    env: { net: new FakeNet(clock), clock, rng: createRng(1), log: { ...SILENT_LOGGER, warn: note, debug: note } },
    to: { id: 2, name: 'pd2', address: 'home:2' },
    elsewhere: () => ['moved:2'],
    identity: () => ({ clusterId: 7n, self, membership: EMPTY_MEMBERSHIP, featureLevel: 1 }),
    onUnreachable: () => {},
    onRemoved: () => {},
  });
  for (let i = 0; i < 50 && tried.size < 2; i++) {
    link.send(newMessage(MsgType.Heartbeat, 2, 1, 1));
    link.flush();
    await clock.step();
  }
  link.close();
  expect([...tried]).toEqual(['pd2 at home:2', 'pd2 at moved:2']);
});
