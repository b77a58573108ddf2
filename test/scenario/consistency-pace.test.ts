import { expect, vi } from 'vitest';
import { regionId } from '../../src/base/ids.ts';
import { MIB } from '../../src/base/units.ts';
import { scenario } from './support/scenario.ts';

const OPTIONS = { levelAtMs: 0, isExact: true, config: { consistencyCheckMs: 1_000 } };

scenario('a region of 40 MiB waits five intervals before each check, also before the first', OPTIONS, async (s) => {
  const { mailboxes } = s.cluster.store(1);
  vi.spyOn(mailboxes.replicaOf(regionId(1))!.size, 'storedBytes', 'get').mockReturnValue(40 * MIB);
  const sent = vi.spyOn(mailboxes, 'toReplica').mock.calls;
  const checksAfter = async (ms: number) => {
    await s.cluster.advance(ms);
    return sent.filter(([, message]) => message.type === 'admin' && message.request.body.type === 'compute-hash')
      .length;
  };
  expect([await checksAfter(4_000), await checksAfter(4_000), await checksAfter(6_000)]).toEqual([0, 1, 2]);
});
