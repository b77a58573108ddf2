import { expect, test } from 'vitest';
import { FULL_RANGE } from '../../../src/base/key-range.ts';
import { ARCHIVE_PIN, type ArchiveReport, archiveStreamName } from '../../../src/meta/archive.ts';
import { ArchiveMonitor } from '../../../src/pd/stream/archive-monitor.ts';
import type { Stream } from '../../../src/pd/stream/stream.ts';

const MINUTE_MS = 60_000;
const NOW_MS = 1_800_000_000_000;
const NAME = archiveStreamName('0123456789abcdef');
const ago = (minutes: number): number => NOW_MS - minutes * MINUTE_MS;

const STREAM: Stream = {
  name: NAME,
  range: FULL_RANGE,
  values: 'new',
  retentionMs: MINUTE_MS,
  retentionMaxMs: MINUTE_MS,
  version: 1,
  createdWallMs: ago(10_000),
  pins: [],
};
const REPORT: ArchiveReport = { location: '/backups', newestPointUnixMs: ago(1), holes: [] };
const HOLE = { fromUnixMs: ago(3), untilUnixMs: undefined, reason: 'a gap' };
const pinned = (fromMs: number): Partial<Stream> => ({ pins: [{ holder: ARCHIVE_PIN, fromMs, setAtMs: fromMs }] });

test.each<[string, Partial<Stream>, Partial<ArchiveReport> | undefined, RegExp[]]>([
  ['a recent point', pinned(ago(60)), {}, []],
  ['an old point', {}, { newestPointUnixMs: ago(6) }, [/^ArchiveStale .*archive \/backups is 6m/]],
  ['a new archive without a point', { createdWallMs: ago(4) }, { newestPointUnixMs: undefined }, []],
  ['a pin but no point', pinned(ago(1)), { newestPointUnixMs: undefined }, [/^ArchiveStale .*no restore point/]],
  ['an open hole', {}, { holes: [HOLE] }, [/^ArchiveHole .*: a gap$/]],
  ['a closed hole', {}, { holes: [{ ...HOLE, untilUnixMs: ago(2) }] }, []],
  ['no report and a recent pin', pinned(ago(1)), undefined, []],
  ['no report and an expired pin', pinned(ago(3_000)), undefined, [/^ArchiveStale .*stream braid-archive-.* is 2d/]],
  ['neither a report nor a pin', {}, undefined, [/^ArchiveStale .*no restore point/]],
  ['the stream of an application', { name: 'braid-archive-orders' }, undefined, []],
])('the problems of %s', (_, stream, report, expected) => {
  const monitor = new ArchiveMonitor(() => [{ ...STREAM, ...stream }]);
  if (report !== undefined) {
    monitor.report(NAME, { ...REPORT, ...report });
  }
  expect(monitor.problems(NOW_MS).map(({ code, message }) => `${code} ${message}`)).toEqual(
    expected.map((pattern): unknown => expect.stringMatching(pattern)),
  );
});

test('a report does not outlive its stream', () => {
  let streams = [STREAM];
  const monitor = new ArchiveMonitor(() => streams);
  monitor.report(NAME, { ...REPORT, holes: [HOLE] });
  streams = [{ ...STREAM, createdWallMs: NOW_MS }];
  expect(monitor.problems(NOW_MS)).toEqual([]);
  streams = [];
  expect(monitor.report(NAME, REPORT)).toBeDefined();
});

test('a long report keeps its newest holes', () => {
  const monitor = new ArchiveMonitor(() => [STREAM]);
  const closed = Array.from({ length: 1_000 }, () => ({ ...HOLE, untilUnixMs: ago(2) }));
  monitor.report(NAME, { ...REPORT, holes: [...closed, HOLE] });
  const { holes } = monitor.statusOf(STREAM, NOW_MS);
  expect([holes.length, holes.at(-1)]).toEqual([32, HOLE]);
});
