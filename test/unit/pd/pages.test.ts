/** Pages of a placement member that does not lead; those of a leader are tested with its process. */
import { describe, expect, test } from 'vitest';
import type { Member } from '../../../src/pd/replication/membership.ts';
import { durationText, sizeText } from '../../../src/server/pd/pages/json.ts';
import { Pages } from '../../../src/server/pd/pages/pages.ts';

const OTHER: Member = { id: 1, name: 'pd1', address: 'one:2379' };
const SELF: Member = { id: 2, name: 'pd2', address: 'two:2379' };

const pagesOf = (leader: Member | undefined): Pages =>
  new Pages({
    monitoring: {},
    view: () => ({ clusterId: 77n, members: [OTHER, SELF], leader }),
    scheme: 'https',
    allowedHosts: [],
    startedSeconds: 7,
    self: () => SELF.address,
  });

const get = (target: string): { readonly method: string; readonly target: string } => ({ method: 'GET', target });

describe('a member that does not lead', () => {
  test('sends readers to the leader, with what they asked for', () => {
    expect(pagesOf(OTHER).answer(get('/pd/api/v1/stores?state=1'))).toMatchObject({
      status: 307,
      location: 'https://one:2379/pd/api/v1/stores?state=1',
    });
  });

  test.each([undefined, SELF])('asks for patience while nobody leads', (leader) => {
    expect(pagesOf(leader).answer(get('/pd/api/v1/stores'))).toMatchObject({ status: 503 });
  });

  test('names the members itself', () => {
    const { body } = pagesOf(OTHER).answer(get('/pd/api/v1/members'));
    expect(JSON.parse(body as string)).toMatchObject({
      header: { cluster_id: 77 },
      members: [{ member_id: 1 }, { member_id: 2 }],
      leader: { name: 'pd1', client_urls: ['https://one:2379'] },
    });
  });
});

test('sizes and durations are written as PD writes them', () => {
  expect([0, 1023, 1536, 100 * 2 ** 30, 1_000_204_886_016].map(sizeText)).toEqual([
    '0B',
    '1023B',
    '1.5KiB',
    '100GiB',
    '931.5GiB',
  ]);
  expect([50, 1_500, 300_000, 5_400_000].map(durationText)).toEqual(['50ms', '1.5s', '5m0s', '1h30m0s']);
});
