/** A member that takes over the whole state of another one. */
import { expect, test } from 'vitest';
import { createMemoryEngineFactory } from '../../sim/memory/memory-engine.ts';
import { MemoryDisk } from '../../sim/memory/crash-model.ts';
import { SILENT_LOGGER } from '../../../src/env/log.ts';
import { createRng } from '../../../src/env/rng.ts';
import { DEFAULT_GROUP_CONFIG } from '../../../src/pd/replication/config.ts';
import { foundGroup, installSnapshot, loadGroup, makeSnapshot } from '../../../src/pd/replication/group-disk.ts';
import { GroupFsm } from '../../../src/pd/replication/group-fsm.ts';
import { MsgType } from '../../../src/raft/types.ts';
import { ManualClock } from '../../support/manual-clock.ts';
import { entry, message } from '../raft/lab.ts';

test('keeps and acknowledges the entries that came right behind it', async () => {
  const clock = new ManualClock();
  const engine = await clock.settle(
    createMemoryEngineFactory(new MemoryDisk(createRng(7)), clock).open({ path: 'pd', createIfMissing: true }),
  );
  await clock.settle(foundGroup(engine, { id: 1, name: 'pd', address: 'pd:1' }, 0n));
  const made = await clock.settle(makeSnapshot(engine));
  if (made === undefined) {
    throw new Error('no snapshot');
  }
  const fsm = new GroupFsm({
    id: 1,
    config: DEFAULT_GROUP_CONFIG,
    saved: await clock.settle(loadGroup(engine)),
    monoMs: () => 0,
    random: () => 0,
    log: SILENT_LOGGER,
    restarted: false,
  });
  const snapshot = { ...made, metadata: { ...made.metadata, index: 20, term: 7 } };
  const part = { from: 2, to: 1, term: 7 };
  fsm.introduce({ id: 2, name: 'pd2', address: 'pd2:1' });
  fsm.receive(message(MsgType.Snap, { ...part, snapshot }));
  fsm.receive(message(MsgType.App, { ...part, index: 20, logTerm: 7, entries: [entry(7, 21), entry(7, 22)] }));
  fsm.collect(engine.createBatch());
  const install = fsm.takeEffects().find((effect) => effect.type === 'install');
  if (install === undefined) {
    throw new Error('nothing to install');
  }
  fsm.installed(await clock.settle(installSnapshot(engine, install)), install);
  const answers = fsm.takeEffects().flatMap((effect) => (effect.type === 'send' ? [effect.message] : []));
  expect(answers.map(({ index }) => index)).toEqual([20, 22]);
  expect(fsm.lastIndex).toBe(22);
  const { truncated, entries } = await clock.settle(loadGroup(engine));
  expect([truncated.index, ...entries.map(({ index }) => index)]).toEqual([20, 21, 22]);
});
