import { describe, expect, test } from 'vitest';
import { FakeCluster } from '../client/fake-cluster.ts';
import { runAlone, runOn } from './harness.ts';

const EXPIRY_MS = Date.UTC(2100, 0, 2, 3, 4, 5, 678);
const EXPIRY = '2100-01-02T03:04:05.678Z';

function filled(options: ConstructorParameters<typeof FakeCluster>[0] = {}): FakeCluster {
  const cluster = new FakeCluster({ splits: ['b'], ...options });
  cluster.put('a', '1', { revision: 7n });
  cluster.put('b', '2', { revision: 2n ** 63n, expireAtMs: EXPIRY_MS });
  cluster.put('c', '3', { revision: 0n });
  return cluster;
}

const rows = (text: string): unknown[] =>
  text
    .trimEnd()
    .split('\n')
    .map((line): unknown => JSON.parse(line));

describe('what is known of entries', () => {
  test('lines for programs say when an entry expires, and are as ever for the others', async () => {
    expect((await runOn(filled(), ['scan', '-o', 'jsonl'])).stdout).toBe(
      `{"key":"a","value":"1","encoding":"utf8"}\n{"key":"b","value":"2","encoding":"utf8","expireAt":"${EXPIRY}"}\n{"key":"c","value":"3","encoding":"utf8"}\n`,
    );
  });

  test('revisions come on request, as text, in every mode', async () => {
    const cluster = filled();
    expect(rows((await runOn(cluster, ['scan', '--details', '-o', 'jsonl'])).stdout)).toEqual([
      { key: 'a', value: '1', encoding: 'utf8', revision: '7' },
      { key: 'b', value: '2', encoding: 'utf8', revision: '9223372036854775808', expireAt: EXPIRY },
      { key: 'c', value: '3', encoding: 'utf8' },
    ]);
    expect((await runOn(cluster, ['scan', 'b', '--keys-only', '--details'])).stdout).toBe(
      `KEY   REVISION              EXPIRES\nb     9223372036854775808   ${EXPIRY}\nc     -                     -\n`,
    );
    expect(JSON.parse((await runOn(cluster, ['get', 'b', '--details', '-o', 'json'])).stdout)).toMatchObject({
      value: '2',
      revision: '9223372036854775808',
      expireAt: EXPIRY,
    });
    expect((await runOn(cluster, ['get', 'b', '--details'])).stdout).toBe('2');
    expect((await runOn(cluster, ['get', 'none', '--details'])).code).toBe(5);
  });

  test('cas and del take the revision that was shown', async () => {
    const cluster = filled();
    const swapped = await runOn(cluster, ['cas', 'a', '--if-revision', '7', 'new', '-o', 'json']);
    const { revision } = JSON.parse(swapped.stdout) as { revision: string };
    expect([swapped.code, cluster.get('a')]).toEqual([0, 'new']);
    expect(await runOn(cluster, ['cas', 'a', '--if-revision', '7', 'late'])).toMatchObject({ code: 5 });
    expect(await runOn(cluster, ['del', 'a', '--if-revision', '7'])).toMatchObject({
      code: 5,
      stderr: 'not deleted: a has no value with revision 7\n',
    });
    expect(await runOn(cluster, ['del', 'a', '--if-revision', revision])).toMatchObject({ code: 0 });
    expect(cluster.get('a')).toBeUndefined();
    expect(await runAlone(['del', 'a', '--if-revision', '0'])).toMatchObject({ code: 1 });
    expect((await runAlone(['cas', 'a', 'x', '--absent', '--if-revision', '7'])).stderr).toContain(
      'cannot be used together',
    );
  });
});

describe('times to live', () => {
  test.each([
    ['30d', 30],
    ['6w', 42],
    ['2y', 730],
  ])('%s is taken', async (text, days) => {
    const cluster = new FakeCluster();
    expect((await runOn(cluster, ['put', 'k', 'v', '--ttl', text])).code).toBe(0);
    const left = Number((await runOn(cluster, ['ttl', 'k', '-o', 'raw'])).stdout);
    expect(left).toBeLessThanOrEqual(days * 86_400_000);
    expect(left).toBeGreaterThan(days * 86_400_000 - 1000);
  });
});

describe('the empty key', () => {
  test.each([
    ['get', ''],
    ['put', '', 'v'],
    ['del', ''],
    ['cas', '', '--absent', 'v'],
    ['ttl', ''],
  ])('%s refuses it with one message', async (...args) => {
    expect(await runAlone(args)).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('why:   the key is empty ('),
    });
  });

  test('an entry that an older program stored under it is printed and deleted', async () => {
    const cluster = filled();
    cluster.put('', 'old');
    expect((await runOn(cluster, ['get', ''])).stderr).toContain('--empty-key');
    expect(await runOn(cluster, ['get', '', '--empty-key'])).toMatchObject({ code: 0, stdout: 'old' });
    expect((await runOn(cluster, ['get', '', '--empty-key', '--details', '-o', 'table'])).stdout).toContain('revision');
    expect((await runOn(cluster, ['del', '', '--empty-key'])).code).toBe(0);
    expect(cluster.keys()).toEqual(['a', 'b', 'c']);
    expect((await runOn(cluster, ['get', '', '--empty-key'])).code).toBe(5);
    expect((await runAlone(['del', 'a', '--empty-key'])).code).toBe(1);
  });
});
