import { expect, test } from 'vitest';
import { applyConfirmed, unconfirmedOf } from '../../../src/cli/ctl/user-changes.ts';
import type { Session } from '../../../src/cli/session.ts';

const POLL_MS = 3_000;
const TIMEOUT_MS = 18_000;

/** Each poll takes three seconds and gets the next list of unconfirmed stores. The last list is repeated. */
async function confirm(...lists: number[][]) {
  let polls = 0;
  const document = () => ({
    kind: 'User',
    metadata: { name: 'shop' },
    observed: { unconfirmedStores: lists[Math.min(polls, lists.length - 1)] },
  });
  const documents = {
    apply: () => Promise.resolve([{ after: document() }]),
    get: () => {
      polls++;
      return Promise.resolve(document());
    },
  };
  const session = {
    admin: () => Promise.resolve({ documents }),
    limits: () => ({ timeoutMs: TIMEOUT_MS }),
    signal: new AbortController().signal,
    leftMs: TIMEOUT_MS,
    get elapsedMs() {
      return polls * POLL_MS;
    },
  };
  return { stores: unconfirmedOf(await applyConfirmed(session as unknown as Session, [])), polls };
}

const ALL = [1, 2, 3];

test.each([
  ['outlasts a pause of all stores', [ALL, ALL, ALL, ALL, []], { stores: [], polls: 4 }],
  ['gives up a store that lags the others', [ALL, [3]], { stores: [3], polls: 3 }],
  ['begins again with a new PD leader', [ALL, [3], ALL, ALL, ALL, []], { stores: [], polls: 5 }],
  ['ends at the timeout', [ALL], { stores: ALL, polls: 6 }],
])('the wait for confirmations %s', async (_, lists, expected) => {
  expect(await confirm(...lists)).toEqual(expected);
});
