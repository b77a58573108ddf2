/** `braid backup`, `backup verify` and `restore` as they are typed, against regions in memory and real files. */
import { mkdtempSync, readFileSync, readdirSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { parse } from 'yaml';
import { fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import { RefusedError, UnavailableError } from '../../../src/client/core/errors.ts';
import { TarOutput } from '../../../src/backup/tar/tar-output.ts';
import { OutputError } from '../../../src/cli/io.ts';
import { COMMON_MODES } from '../../../src/cli/output/mode.ts';
import type { Connector } from '../../../src/cli/session.ts';
import { backupDirectory, ENTRIES, RULE, World } from './backup-world.ts';
import { type RunOutcome, runAlone, runWith } from './harness.ts';

const { directory, fresh, backupOf } = backupDirectory();

describe('every output mode', () => {
  const expectDocument = (mode: string, stdout: string, kind: string): void => {
    if (mode === 'json' || mode === 'yaml') {
      expect(parse(stdout)).toMatchObject({ apiVersion: 'braid/v1', kind });
    } else if (mode === 'jsonl') {
      expect(JSON.parse(stdout)).toBeTypeOf('object');
    } else {
      expect(stdout).toMatch(/^FIELD +VALUE\n[\s\S]*entries +4\n/);
    }
  };

  test('of backup', async () => {
    const run = (dir: string, mode: string): Promise<RunOutcome> =>
      new World(ENTRIES).run([...['backup', dir], '-o', mode]);
    for (const mode of COMMON_MODES) {
      const { code, stdout } = await run(fresh(), mode);
      expect(code).toBe(0);
      expectDocument(mode, stdout, 'Backup');
    }
    const { stdout } = await run(fresh(), 'json');
    expect(JSON.parse(stdout)).toMatchObject({ clusterId: '7', featureLevel: 2, entries: 4, files: [{ entries: 4 }] });
  });

  test('of backup verify', async () => {
    const dir = await backupOf(new World(ENTRIES));
    for (const mode of COMMON_MODES) {
      const { code, stdout } = await runAlone([...['backup', 'verify', dir], '-o', mode]);
      expect(code).toBe(0);
      expectDocument(mode, stdout, 'Backup');
    }
  });

  test('of restore', async () => {
    const dir = await backupOf(new World(ENTRIES));
    for (const mode of COMMON_MODES) {
      const { code, stdout } = await new World().run([...['restore', dir], '-o', mode]);
      expect(code).toBe(0);
      expectDocument(mode, stdout, 'RestoreSummary');
    }
  });
});

describe('backup', () => {
  test('as a stream is the same backup, whoever unpacks it', async () => {
    const { code, stdoutBytes, stderr } = await new World(ENTRIES).run(['backup', '-']);
    expect({ code, stderr }).toEqual({ code: 0, stderr: 'saved 4 entries\n' });
    expect(await runAlone(['backup', 'verify', '-'], { stdin: stdoutBytes })).toMatchObject({ code: 0 });
    const to = new World();
    expect(await to.run(['restore', '-'], { stdin: stdoutBytes })).toMatchObject({ code: 0 });
    expect(to.content()).toEqual(ENTRIES);
  });

  test('is not written to a terminal', async () => {
    expect(await new World(ENTRIES).run(['backup', '-'], { isTerminal: true })).toMatchObject({ code: 1, stdout: '' });
  });

  test('that was interrupted says so, and how it goes on', async () => {
    const controller = new AbortController();
    const world = new World(ENTRIES, 7n, () => controller.abort(new Error('interrupted')));
    const dir = fresh();
    const { code, stderr } = await world.run(['backup', dir], { signal: controller.signal });
    expect(code).toBe(130);
    expect(stderr).toContain(`${dir} is not finished; run the same command to start it again\n`);
    expect(stderr).toContain('why:   it was interrupted (Aborted)\n');
  });

  test('takes the keys with one of the prefixes, each once', async () => {
    const dir = await backupOf(new World(ENTRIES), '--prefix', 'user:', '--prefix', 'a', '--prefix', 'user:a');
    const to = new World();
    await to.run(['restore', dir]);
    expect(to.content()).toEqual({ a: '1', 'user:ada': 'Ada', 'user:bob': 'Bob' });
  });

  test('leaves alone what is there, and says so', async () => {
    const dir = await backupOf(new World(ENTRIES));
    expect(await new World(ENTRIES).run(['backup', dir])).toMatchObject({
      code: 3,
      stderr: expect.stringContaining('holds a finished backup') as string,
    });
    const other = mkdtempSync(join(directory, 'full-'));
    writeFileSync(join(other, 'thesis.txt'), 'x');
    expect(await new World(ENTRIES).run(['backup', other])).toMatchObject({
      code: 3,
      stderr: expect.stringContaining('it contains thesis.txt') as string,
    });
    expect(readdirSync(other)).toEqual(['thesis.txt']);
  });

  test('that failed goes on where it stopped, but not with another cluster or other keys', async () => {
    let steps = 0;
    const failing = new World(ENTRIES, 7n, () => {
      if (++steps > 4) {
        throw new RefusedError('Test', 'no more');
      }
    });
    failing.regions.borders = [utf8('b'), utf8('user:')];
    const dir = fresh();
    const args = ['backup', dir, '--concurrency', '1'];
    const first = await failing.run(args);
    expect(first).toMatchObject({ code: 3, stdout: '' });
    expect(first.stderr).toContain(`${dir} is not finished; run the same command to resume`);

    expect((await runAlone(['backup', 'verify', dir])).stderr).toContain('holds a backup that is not finished');
    expect((await new World(ENTRIES, 8n).run(args)).stderr).toContain('unfinished backup of another cluster (7)');
    expect((await new World(ENTRIES).run([...args, '--prefix', 'a'])).stderr).toContain(
      'unfinished backup of other keys',
    );

    const second = await new World(ENTRIES).run(args);
    expect(second).toMatchObject({ code: 0 });
    expect(second.stderr).toMatch(/^resuming the backup that started at .*: 2 entries in 2 files so far\n$/);
    const to = new World();
    await to.run(['restore', dir]);
    expect(to.content()).toEqual(ENTRIES);
  });

  test('is refused while another program writes into the directory', async () => {
    const dir = mkdtempSync(join(directory, 'used-'));
    writeFileSync(join(dir, 'in-use'), JSON.stringify({ host: 'elsewhere', pid: 1 }));
    expect((await new World(ENTRIES).run(['backup', dir])).stderr).toContain('another backup is being written');
  });
});

describe('verify', () => {
  test('names every damaged and missing file and answers no', async () => {
    const from = new World(ENTRIES);
    from.regions.borders = [utf8('b'), utf8('user:')];
    from.documents = [RULE];
    const dir = await backupOf(from);
    const [first, second] = readdirSync(dir).filter((name) => name.startsWith('range-')) as [string, string];
    truncateSync(join(dir, first), 50);
    rmSync(join(dir, second));
    writeFileSync(join(dir, 'documents.yaml'), 'kind: Nothing\n');
    const { code, stdout } = await runAlone(['backup', 'verify', dir, '-o', 'json']);
    expect(code).toBe(5);
    expect(JSON.parse(stdout)).toMatchObject({
      sound: false,
      damage: [
        expect.stringMatching(`${first} is corrupt: byte 50: the file is truncated`),
        expect.stringMatching(`${second} cannot be read: there is no such file`),
        expect.stringMatching('documents.yaml is corrupt: its checksum is wrong'),
      ],
    });
    const to = new World();
    expect(await to.run(['restore', dir, '--on-conflict', 'replace'])).toMatchObject({ code: 1 });
    expect(to.content()).toEqual({});
  });

  test('says what something else is', async () => {
    const file = join(directory, 'a-file');
    writeFileSync(file, 'x');
    expect((await runAlone(['backup', 'verify', file])).stderr).toContain(`${file} is not a backup`);
    expect((await runAlone(['backup', 'verify', join(directory, 'nowhere')])).stderr).toContain('no such directory');
    expect((await runAlone(['backup', 'verify', directory])).stderr).toContain('holds no backup');
    expect((await runAlone(['backup', 'verify', '-'], { stdin: '' })).stderr).toContain('the stream is empty');
    expect((await runAlone(['backup', 'verify', '-'], { stdin: 'x'.repeat(2000) })).stderr).toContain(
      'is not a backup',
    );
  });

  test('knows a backup of a later format from a damaged one', async () => {
    const dir = await backupOf(new World(ENTRIES));
    const manifest = join(dir, 'manifest.json');
    writeFileSync(manifest, readFileSync(manifest, 'utf8').replace('"formatVersion": 1', '"formatVersion": 2'));
    expect((await runAlone(['backup', 'verify', dir])).stderr).toContain('has format version 2');
  });

  test('of a stream that is cut off fails', async () => {
    const { stdoutBytes } = await new World(ENTRIES).run(['backup', '-']);
    for (const length of [100, 600, 1500, stdoutBytes.length - 3000]) {
      const cut = await runAlone(['backup', 'verify', '-'], { stdin: stdoutBytes.subarray(0, length) });
      expect([length, cut.code]).toEqual([length, 1]);
    }
  });
});

describe('restore', () => {
  test('refuses before it writes anything when keys have other values', async () => {
    const dir = await backupOf(new World(ENTRIES));
    const to = new World({ b: 'mine' });
    const { code, stderr } = await to.run(['restore', dir]);
    expect(code).toBe(3);
    expect(stderr).toContain('the key b has another value in the cluster');
    expect(to.content()).toEqual({ b: 'mine' });
    expect(await to.run(['restore', dir, '--on-conflict', 'keep'])).toMatchObject({ code: 0 });
    expect(to.content()).toEqual({ ...ENTRIES, b: 'mine' });
    expect(await to.run(['restore', dir, '--on-conflict', 'replace'])).toMatchObject({ code: 0 });
    expect(to.content()).toEqual(ENTRIES);
  });

  test('says in a dry run what would happen', async () => {
    const from = new World(ENTRIES);
    from.regions.put(utf8('late'), utf8('x'), 2_000_000);
    const dir = await backupOf(from);
    const to = new World({ a: '1', b: 'mine' });
    to.regions.nowMs = 3_000_000;
    const { code, stdout } = await to.run(['restore', dir, '--dry-run', '--on-conflict', 'replace', '-o', 'json']);
    expect(code).toBe(0);
    expect(JSON.parse(stdout)).toMatchObject({
      dryRun: true,
      entries: 5,
      written: 3,
      same: 1,
      expired: 1,
      conflicts: 1,
      conflictKeys: ['b'],
    });
    expect(to.content()).toEqual({ a: '1', b: 'mine' });
  });

  test('takes nothing from those who write meanwhile', async () => {
    const dir = await backupOf(new World(ENTRIES));
    const to: World = new World({}, 7n, () => {
      if (to.regions.writes === 1) {
        to.regions.put(utf8('a'), utf8('theirs'));
      }
    });
    const { code, stdout } = await to.run(['restore', dir, '-o', 'json']);
    expect(code).toBe(2);
    expect(JSON.parse(stdout)).toMatchObject({ written: 3, conflicts: 1, kept: 1, conflictKeys: ['a'] });
    expect(to.content()).toEqual({ ...ENTRIES, a: 'theirs' });
  });

  test('splits regions first where they would grow beyond their size', async () => {
    const from = new World(Object.fromEntries(Array.from({ length: 90 }, (_, i) => [`k${i + 10}`, 'x'.repeat(97)])));
    from.regions.borders = [utf8('k20'), utf8('k30'), utf8('k70')];
    const dir = await backupOf(from);
    const to = new World();
    to.regionBytesMax = 6000;
    await to.run(['restore', dir, '--prefix', 'k', '--to-prefix', 'n']);
    // 10 + 10 entries of 100 bytes are a third of 6000 bytes, 40 more as well.
    expect(to.regions.borders.map(fromUtf8)).toEqual(['n30', 'n70']);
    expect(to.regions.content()).toHaveLength(90);
  });

  test('refuses a prefix that matches nothing, and names those that do', async () => {
    const dir = await backupOf(new World(ENTRIES));
    expect(await new World().run(['restore', dir, '--prefix', 'usr:', '-q'])).toMatchObject({
      code: 3,
      stderr: expect.stringMatching(/no key of the backup starts with usr:.*keys that start with user:, a, b/s),
    });
  });

  test('and verify take the file that "backup -" wrote', async () => {
    const file = `${fresh()}.tar`;
    const { stdoutBytes } = await new World(ENTRIES).run(['backup', '-']);
    writeFileSync(file, stdoutBytes);
    const to = new World();
    expect([(await runAlone(['backup', 'verify', file])).code, (await to.run(['restore', file])).code]).toEqual([0, 0]);
    expect(to.content()).toEqual(ENTRIES);
    truncateSync(file, 600);
    expect((await to.run(['restore', file])).stderr).toContain(`${file} is not a backup, or is corrupt or truncated`);
  });

  test('puts one prefix under another one', async () => {
    const dir = await backupOf(new World(ENTRIES));
    const to = new World({ 'user:ada': 'mine' });
    expect(await to.run(['restore', dir, '--prefix', 'user:', '--to-prefix', 'old/'])).toMatchObject({ code: 0 });
    expect(to.content()).toEqual({ 'user:ada': 'mine', 'old/ada': 'Ada', 'old/bob': 'Bob' });
  });

  test('brings documents to a cluster that has none', async () => {
    const from = new World(ENTRIES);
    from.documents = [RULE];
    const dir = await backupOf(from);
    const wanted = [{ apiVersion: 'braid/v1', kind: 'PlacementRule', metadata: { name: 'g/r' }, spec: RULE.spec }];

    const empty = new World();
    await empty.run(['restore', dir]);
    expect(empty.applied).toEqual(wanted);

    const again = new World();
    again.documents = [RULE];
    expect(await again.run(['restore', dir])).toMatchObject({ stderr: '' });

    const filled = new World();
    filled.documents = [{ ...RULE, metadata: { ...RULE.metadata, name: 'g/other' } }];
    expect((await filled.run(['restore', dir])).stderr).toContain('the cluster has its own documents, so');
    expect(filled.applied).toEqual([]);
    await filled.run(['restore', dir, '--documents']);
    expect(filled.applied).toEqual(wanted);

    const without = new World();
    await without.run(['restore', dir, '--no-documents']);
    await without.run(['restore', dir, '--prefix', 'a']);
    expect(without.applied).toEqual([]);
  });

  test('restores the entries although the documents are refused, unless those were asked for', async () => {
    const from = new World(ENTRIES);
    from.documents = [RULE];
    const dir = await backupOf(from);
    const to = new World();
    to.refuses = true;
    const { length: begun } = to.audited;
    expect(await to.run(['restore', dir, '--documents'])).toMatchObject({ code: 3 });
    expect(to.audited).toHaveLength(begun);
    expect(to.content()).toEqual({});
    const { code, stderr } = await to.run(['restore', dir]);
    expect(code).toBe(2);
    expect(stderr).toContain('there is no pod pod9');
    expect(to.content()).toEqual(ENTRIES);
  });

  test('says what to do when the stream has no room', async () => {
    const { stdoutBytes } = await new World(ENTRIES).run(['backup', '-']);
    const before = process.env['TMPDIR'];
    process.env['TMPDIR'] = join(directory, 'nowhere');
    try {
      const { code, stderr } = await new World().run(['restore', '-'], { stdin: stdoutBytes });
      expect(code).toBe(1);
      expect(stderr).toMatch(/cannot be unpacked, because .*nowhere .*\(ENOENT\) \(Output\)\nnext: {2}set TMPDIR/);
    } finally {
      if (before === undefined) {
        delete process.env['TMPDIR'];
      } else {
        process.env['TMPDIR'] = before;
      }
    }
  });

  test('without a cluster ends before a long stream is read', async () => {
    const unreachable: Connector = {
      data: () => Promise.reject(new UnavailableError('nobody is there')),
      admin: () => Promise.reject(new UnavailableError('nobody is there')),
    };
    expect(await runWith(unreachable, ['restore', '-'], { stdin: 'x' })).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('nobody is there') as string,
    });
  });
});

test('a stream that nobody takes ends with the reason', async () => {
  const full = new OutputError(new Error('ENOSPC: no space left on device, write'));
  const output = new TarOutput({ clusterId: '7', braidVersion: '0', featureLevel: 0, startedAtMs: 0, ranges: [] }, () =>
    Promise.reject(full),
  );
  await expect(
    (async () => {
      for (let i = 0; i < 100; i++) {
        await output.writeText('documents.yaml', 'x'.repeat(100_000));
      }
    })(),
  ).rejects.toBe(full);
  await output[Symbol.asyncDispose]();
});
