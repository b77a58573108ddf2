import { expect, test } from 'vitest';
import { detourLogger, refusalLogger } from '../../../src/cli/run/connection-log.ts';

function setUp() {
  const lines: object[] = [];
  const clock = { nowMs: 0, monoMs: () => clock.nowMs };
  const write = (fields: object) => void lines.push(fields);
  return {
    lines,
    clock,
    refuse: refusalLogger({ warn: write }, clock.monoMs),
    detour: detourLogger({ info: write }, clock.monoMs),
  };
}

test('refusals by TLS take a line a second, whoever dials, and the next one counts the rest', () => {
  const { lines, clock, refuse } = setUp();
  ['a', 'b', 'c'].forEach((peer) => refuse(peer, 'no certificate'));
  clock.nowMs = 1000;
  refuse('d', 'expired');
  expect(lines).toEqual([
    { peer: 'a', why: 'no certificate' },
    { peer: 'd', why: 'expired', unlogged: 2 },
  ]);
});

test('a fallback to gRPC takes a line a minute for each address', () => {
  const { lines, clock, detour } = setUp();
  ['a', 'a', 'b'].forEach(detour);
  clock.nowMs = 59_999;
  detour('a');
  clock.nowMs = 60_000;
  detour('a');
  expect(lines).toEqual([{ address: 'a' }, { address: 'b' }, { address: 'a', unlogged: 2 }]);
});
