/** The field `groups` of a user in documents and in storage. */
import { expect, test } from 'vitest';
import { AccessTable } from '../../../src/meta/access.ts';
import { planAccess } from '../../../src/pd/documents/access-plan.ts';
import { decodeAccess, encodeAccess } from '../../../src/pd/state/access-record.ts';
import { NO_STREAMS } from '../../../src/pd/stream/stream.ts';
import { TaskGroupState } from '../../../src/pd/taskgroup/state.ts';

function apply(access: AccessTable, spec: object) {
  const view = { access, wallMs: 1, streams: NO_STREAMS, taskGroups: new TaskGroupState() };
  const { changes, results } = planAccess(view, [{ kind: 'User', metadata: { name: 'shop' }, spec }]);
  access.merge((changes.access ?? []).map(encodeAccess).map(decodeAccess));
  return results[0];
}

test('groups are stored, stay if a document omits them, and go with an empty list', () => {
  const access = new AccessTable();
  expect(apply(access, { groups: ['billing', 'billing'] })?.warnings).toEqual([expect.stringContaining('not exist')]);
  apply(access, { read: ['shop/'] });
  expect(access.get('User', 'shop')?.groups).toEqual(['billing']);
  expect(apply(access, { read: ['shop/'], groups: [] })?.outcome).toBe('changed');
  expect(access.get('User', 'shop')?.groups).toEqual([]);
});

test.each([
  [['a/b'], 'is not the name of a task group'],
  ['billing', 'must be a list'],
  [Array.from({ length: 65 }, (_, i) => `g${i}`), 'has 65 entries'],
])('the groups %j are refused', (groups, message) => {
  expect(apply(new AccessTable(), { groups })?.refusal?.message).toContain(message);
});
