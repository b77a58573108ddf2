/** Which task groups, pins and streams PD lets a user reach. */
import { expect, test, vi } from 'vitest';
import type { CallerRole, ServerCall } from '../../../src/env/net.ts';
import type { PdNode } from '../../../src/pd/pd-node.ts';
import { groupsOfUser, requireGroup, requirePin, streamsOfUser } from '../../../src/server/pd/group-rights.ts';
import { numbered, span, stub } from '../../support/stubs.ts';

const STREAMS = ['a', 'b', 'c'].map((name) => ({
  name,
  range: span(name, `${name}z`),
  pins: [{ holder: `on-${name}` }, { holder: 'foreign' }],
}));
/** The user is granted a group on each stream, but may not read the keys of the stream "c". */
const USER = { groups: ['on-c', 'on-b', 'on-a'], read: ['61', '62'], write: [] };
const groups = new Map(STREAMS.map(({ name }) => [`on-${name}`, { head: { stream: name } }])).set('foreign', {
  head: { stream: 'a' },
});
const node = stub<PdNode>({
  log: {
    state: {
      access: { get: (_kind: string, name: string) => (name === 'ann' ? USER : undefined) },
      streams: { all: STREAMS },
      taskGroups: { groups },
    },
  },
});

test.each<[string | undefined, CallerRole, (call: ServerCall) => unknown]>([
  [undefined, 'user', (call) => requireGroup(node, call, 'on-b')],
  ['the task group on-c: its stream', 'user', (call) => requireGroup(node, call, 'on-c')],
  [`the task group ${'g'.repeat(128)}:`, 'user', (call) => requireGroup(node, call, 'g'.repeat(129))],
  [undefined, 'user', (call) => requirePin(node, call, 'a', 'on-a')],
  ['pin the stream b', 'user', (call) => requirePin(node, call, 'b', 'on-a')],
  ['not granted', 'user', (call) => requirePin(node, call, 'a', 'foreign')],
  [undefined, 'write', (call) => requirePin(node, call, 'b', 'foreign')],
  ['the user ann has only rights to keys', 'user', (call) => streamsOfUser(node, call, 'User', '')],
  ['the stream c', 'user', (call) => streamsOfUser(node, call, 'Stream', 'c')],
])('a call outside the grants of a user is denied and recorded (%#)', async (denial, role, run) => {
  const noteDenial = vi.fn();
  const error = await Promise.resolve(stub<ServerCall>({ role, caller: { name: 'ann', noteDenial } }))
    .then(run)
    .catch(String);
  expect([error, noteDenial.mock.lastCall?.[0]]).toEqual(
    numbered(2, (): unknown => denial && expect.stringContaining(denial)),
  );
});

test.each([
  ['ann', '', ['a', 'b']],
  ['ann', 'b', ['b']],
  ['bob', '', []],
])('%s, who asks for "%s", sees the streams %j with only the pins of its groups', (user, wanted, names) => {
  const call = stub<ServerCall>({ role: 'user', caller: { name: user } });
  expect(streamsOfUser(node, call, 'Stream', wanted)).toMatchObject(
    names.map((name) => ({ name, pins: [{ holder: `on-${name}` }] })),
  );
  expect(groupsOfUser(node, call)).toEqual(user === 'ann' ? ['on-a', 'on-b'] : []);
});
