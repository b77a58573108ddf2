/** A read in a versioned region must not combine the key state of one moment with the data of another. */
import { expect, test } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { encodeKeyState, NO_STATE } from '../../../src/codec/txn-records.ts';
import { keyStateKey } from '../../../src/engine/keyspace.ts';
import type { Engine } from '../../../src/env/engine.ts';
import { metered } from '../../support/call-options.ts';
import { ManualClock } from '../../support/manual-clock.ts';
import { readRows } from '../../../src/storage/versions.ts';

test('both records of a key come from one moment, although a commit follows every read of the engine', async () => {
  let commits = 0;
  const getMany: Engine['getMany'] = (keys) => {
    const state = encodeKeyState({ ...NO_STATE, changedTs: BigInt(++commits) });
    return Promise.resolve(keys.map((key) => (key[0] === keyStateKey(key)[0] ? state : Uint8Array.of(commits))));
  };
  const rows = await readRows(metered({ getMany } as Engine, new ManualClock()), [utf8('a'), utf8('b')]);
  expect(rows.map(({ state, stored }) => `${state.changedTs} ${stored?.[0]}`)).toEqual(['1 1', '1 1']);
});
