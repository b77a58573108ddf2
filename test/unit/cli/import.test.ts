import {
  existsSync,
  linkSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  readlinkSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import iconv from 'iconv-lite';
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import { UnavailableError } from '../../../src/client/core/errors.ts';
import { formatOfName } from '../../../src/cli/import/command.ts';
import { RejectFile } from '../../../src/cli/import/reject-file.ts';
import type { Reject } from '../../../src/cli/import/source-record.ts';
import { FakeCluster } from '../client/fake-cluster.ts';
import { type RunOutcome, runAlone, runOn, runWith } from './harness.ts';

test.each([
  ['a.tsv', 'tsv'],
  ['a.csv.gz', 'csv'],
  ['A.JSONL', 'jsonl'],
  ['a.ndjson', 'jsonl'],
  ['a.json', 'json'],
  ['a.txt', undefined],
  ['-', undefined],
] as const)('the name %s says %s', (file, format) => {
  expect(formatOfName(file)).toBe(format);
});

describe('braid import', () => {
  let dir = '';
  beforeAll(() => {
    dir = mkdtempSync(join(tmpdir(), 'braid-import-'));
  });
  afterAll(() => {
    rmSync(dir, { recursive: true });
  });

  const SHORT = '1 columns instead of 2; remove the line if it is not data, or pass --allow-short-rows';
  const BAD_ROWS = 'id\tname\n1\tAda\n2\n\tnobody\n4\tGrace\tHopper\n5\tAlan\n';

  test('stores the good rows, refuses the bad ones with their lines, and ends with 2', async () => {
    const cluster = new FakeCluster({ splits: ['3'] });
    const outcome = await runOn(cluster, ['import', '-', '--format', 'tsv', '--key-column', 'id', '-o', 'json'], {
      stdin: BAD_ROWS,
    });
    expect(outcome.code).toBe(2);
    expect(cluster.get('1')).toBe('{"id":"1","name":"Ada"}');
    expect(cluster.get('5')).toBe('{"id":"5","name":"Alan"}');
    expect(cluster.get('2')).toBeUndefined();
    expect(JSON.parse(outcome.stdout)).toMatchObject({
      kind: 'ImportSummary',
      complete: true,
      rows: 5,
      stored: 2,
      refused: 3,
      refusedByCode: { WrongColumnCount: 2, EmptyKey: 1 },
      refusedRows: [
        { line: 3, code: 'WrongColumnCount', reason: SHORT },
        { line: 4, code: 'EmptyKey', reason: 'the key is empty' },
        { line: 5, code: 'WrongColumnCount', reason: '3 columns instead of 2' },
      ],
    });
  });

  test('shows the refused rows in the table as well', async () => {
    const outcome = await runAlone(['import', '-', '--format', 'tsv', '--key-column', 'id', '--dry-run'], {
      stdin: BAD_ROWS,
    });
    expect(outcome.code).toBe(2);
    expect(outcome.stdout).toContain('would store       2\n');
    expect(outcome.stdout).toContain(`LINE   CODE               REASON\n   3   WrongColumnCount   ${SHORT}\n`);
  });

  test('ends with 0 when every row went in', async () => {
    const cluster = new FakeCluster();
    const args = ['import', '-', '--format', 'csv', '--key-column', 'k', '--key-prefix', 'p:'];
    expect((await runOn(cluster, args, { stdin: 'k,v\na,1\nb,2\n' })).code).toBe(0);
    expect(cluster.get('p:b')).toBe('{"k":"b","v":"2"}');
  });

  test('reads compressed files and writes refused rows to a file', async () => {
    const file = join(dir, 'rows.tsv.gz');
    writeFileSync(file, gzipSync(BAD_ROWS));
    const rejects = join(dir, 'rejects.jsonl');
    const outcome = await runAlone(['import', file, '--key-column', 'id', '--dry-run', '--rejects', rejects]);
    expect(outcome.code).toBe(2);
    const written = readFileSync(rejects, 'utf8').trimEnd().split('\n');
    expect(written.map((line) => (JSON.parse(line) as Reject).line)).toEqual([3, 4, 5]);
  });

  test('refuses a file for refused rows that is the input, under any name', async () => {
    const [file, link] = [join(dir, 'same.tsv'), join(dir, 'same-link')];
    writeFileSync(file, BAD_ROWS);
    linkSync(file, link);
    for (const rejects of [file, link]) {
      const outcome = await runAlone(['import', file, '--key-column', 'id', '--dry-run', '--rejects', rejects]);
      expect(outcome.stderr).toContain(`--rejects would overwrite ${rejects}, which is the input`);
      expect(readFileSync(file, 'utf8')).toBe(BAD_ROWS);
    }
  });

  test('keeps the refused rows if the import ends before its last flush', async () => {
    const path = join(dir, 'unflushed.jsonl');
    const reject = { line: 2, code: 'DuplicateKey', reason: 'twice' } as const;
    {
      await using file = await RejectFile.open(path, join(dir, 'input.csv'));
      file.add(reject);
    }
    expect(JSON.parse(readFileSync(path, 'utf8'))).toEqual(reject);
  });

  // Only Linux has a device that is always full.
  test.runIf(existsSync('/dev/full'))(
    'prints its summary even if the refused rows do not fit on the disk',
    async () => {
      const file = join(dir, 'full.tsv');
      writeFileSync(file, BAD_ROWS);
      const args = ['import', file, '--key-column', 'id', '--dry-run', '-o', 'json'];
      const outcome = await runAlone([...args, '--rejects', '/dev/full']);
      expect(outcome.stderr).toContain('/dev/full cannot be written: ENOSPC');
      expect(JSON.parse(outcome.stdout)).toMatchObject({ rows: 5, wouldStore: 2 });
    },
  );

  test('a compressed file that breaks off is an error and not a shorter file', async () => {
    const file = join(dir, 'broken.tsv.gz');
    writeFileSync(file, gzipSync(BAD_ROWS.repeat(500)).subarray(0, 90));
    const outcome = await runAlone(['import', file, '--key-column', 'id', '--dry-run', '-o', 'json']);
    expect(outcome.code).not.toBe(0);
    expect(outcome.stderr).toContain('cannot be read completely');
  });

  // Only some systems show the open files of a process.
  test.runIf(existsSync('/proc/self/fd'))('a file is given back also when the cluster cannot be reached', async () => {
    const path = join(dir, 'held.tsv');
    writeFileSync(path, 'id\tname\n1\tAda\n');
    const nobody = (): Promise<never> => Promise.reject(new UnavailableError('nobody is there'));
    const ended = await runWith({ data: nobody, admin: nobody }, ['import', path, '--key-column', 'id']);
    expect(ended.code).toBe(1);
    const held = (): string[] =>
      readdirSync('/proc/self/fd').flatMap((fd) => {
        try {
          return [readlinkSync(`/proc/self/fd/${fd}`)];
        } catch {
          // It was closed meanwhile.
          return [];
        }
      });
    await vi.waitFor(() => expect(held()).not.toContain(path));
  });

  test('a directory and flags that make no sense are refused', async () => {
    expect((await runAlone(['import', dir, '--format', 'tsv', '--key-column', 'id', '--dry-run'])).stderr).toContain(
      'is a directory',
    );
    expect(
      (await runAlone(['import', '-', '--format', 'jsonl', '--key-column', 'id', '--columns', 'a'])).stderr,
    ).toContain('name their fields');
    expect(
      (await runAlone(['import', '-', '--format', 'jsonl', '--key-column', 'id', '--delimiter', ';'])).stderr,
    ).toContain('delimiter');
  });

  test('a cluster that stops taking rows ends the import with what was stored', async () => {
    const cluster = new FakeCluster();
    let served = 0;
    cluster.interfere = () => (served++ < 2 ? 'serve' : 'ignore');
    const stdin = `id\n${Array.from({ length: 200 }, (_, i) => String(i)).join('\n')}\n`;
    const args = [
      'import',
      '-',
      '--format',
      'tsv',
      '--key-column',
      'id',
      '--batch',
      '5',
      '--concurrency',
      '1',
      '--timeout',
      '500ms',
    ];
    const outcome = await runOn(cluster, args, { stdin });
    expect(outcome.code).toBe(2);
    expect(outcome.stdout).toContain('stored            10\n');
    expect(outcome.stderr).toMatch(/the import of - stopped after line \d+/);
  });
});

/** Entries that a dry run prints, as `key=value`. */
async function entriesOf(stdin: string | Uint8Array, ...flags: string[]): Promise<RunOutcome & { entries: string[] }> {
  const outcome = await runAlone(['import', '-', '--dry-run', '--print', '--key-column', 'id', ...flags], { stdin });
  const rows = outcome.stdout.split('\n').filter((line) => line !== '');
  const entries = rows.map((line) => {
    const { key, value } = JSON.parse(line) as { readonly key: string; readonly value: string };
    return `${key}=${value}`;
  });
  return { ...outcome, entries };
}

describe('a file as its owner saved it', () => {
  const CSV = 'id,name,note\n1,Zoë,"likes ""tea"", black"\n2,Jürgen,12.50\n';
  const RIGHT = [
    '1={"id":"1","name":"Zoë","note":"likes \\"tea\\", black"}',
    '2={"id":"2","name":"Jürgen","note":"12.50"}',
  ];
  const with_ = (delimiter: string): string =>
    'id,name,note\n1,Zoë,"likes ""tea"", black"\n2,Jürgen,12.50\n'.replaceAll(/,(?! black)/g, delimiter);

  test.each<[string, string | Uint8Array, string]>([
    ['commas', CSV, 'a comma'],
    ['semicolons', with_(';'), 'a semicolon'],
    ['pipes', with_('|'), 'a pipe'],
    ['line ends of Windows', CSV.replaceAll('\n', '\r\n'), 'names in line 1'],
    ['CR line endings', CSV.replaceAll('\n', '\r'), 'names in line 1'],
    ['UTF-8 with a mark', `\uFEFF${CSV}`, 'names in line 1'],
    ['UTF-16', iconv.encode(CSV, 'utf-16le', { addBOM: true }), 'names in line 1'],
    ['compression', gzipSync(CSV), 'names in line 1'],
    ['a title', `People,,\n,,\n${CSV}`, 'names in line 3'],
    ['a line for spreadsheets', `sep=;\n${with_(';')}`, 'names in line 2'],
    ['delimiters and blank rows at the end', `${CSV.replaceAll('\n', ',\n')},,,\n\n   \n`, 'names in line 1'],
    ['two files joined', CSV.replace('\n2', '\nid,name,note\n2'), '1 repetition of the header'],
    ['two files with marks joined', `\uFEFF${CSV.replace('\n2', '\n\uFEFFid,name,note\n2')}`, '1 repetition'],
    ['other names', CSV.replace('id', ' ID '), 'names in line 1'],
  ])('goes in with every letter: %s', async (_, stdin, remark) => {
    const { code, entries, stderr } = await entriesOf(stdin);
    expect([code, entries]).toEqual([0, RIGHT]);
    expect(stderr).toContain(remark);
  });

  test.each<[string, string | Uint8Array, string[]]>([
    ['tabs and quotes', with_('\t'), ['--quote', '"']],
    ['a space after each comma', with_(', '), ['--trim']],
    ['UTF-16 without a mark', iconv.encode(CSV, 'utf-16be'), ['--encoding', 'utf-16be']],
    ['a code page', iconv.encode(CSV, 'windows-1252'), ['--encoding', 'windows-1252']],
  ])('goes in only with the flag that the refusal names: %s', async (_, stdin, flags) => {
    const stderr = expect.stringMatching(`\nnext: .*${flags[0]}`) as string;
    expect(await entriesOf(stdin)).toMatchObject({ code: 1, entries: [], stderr });
    expect(await entriesOf(stdin, ...flags)).toMatchObject({ code: 0, entries: RIGHT });
  });

  test('loses only the closing line of a code fence', async () => {
    expect(await entriesOf(`\`\`\`csv\n${CSV}\`\`\`\n`)).toMatchObject({ code: 2, entries: RIGHT });
  });

  test('has rows without their last column, which go in with --allow-short-rows', async () => {
    const text = 'id,name,note\n1,Ada\n2,Bob,x\n';
    const entries = ['1={"id":"1","name":"Ada","note":""}', '2={"id":"2","name":"Bob","note":"x"}'];
    const stderr = expect.stringContaining('--allow-short-rows') as string;
    expect(await entriesOf(text)).toMatchObject({ code: 2, entries: entries.slice(1), stderr });
    expect(await entriesOf(text, '--allow-short-rows')).toMatchObject({ code: 0, entries });
    expect(await entriesOf('id,v\n1,a,b\n', '--allow-short-rows')).toMatchObject({ code: 2, entries: [] });
  });

  test('has a broken first row, which is reported although the file has no header', async () => {
    const stderr = expect.stringMatching(/line 1 is refused.*BadQuoting/) as string;
    expect(await entriesOf('1,"a"b\n2,c\n', '--columns', 'id,v')).toMatchObject({ code: 2, stderr });
  });

  test('goes in from JSON, one object a line or an array, with every digit', async () => {
    const objects = ['{"id":12345678901234567890,"n":1.0}', '{"id":12345678901234567891,"n":1e21}'];
    const right = objects.map((text) => `${text.substring(6, 26)}=${text}`);
    for (const text of [
      objects.join('\n'),
      `[${objects.join(',')}]`,
      `[\n  ${objects.join(',\n  ')}\n]\n`,
      // As streams of messages are saved, and as people copy objects out of an array.
      objects.join(''),
      `${objects.join(',\n')},\n`,
      objects.join(', '),
    ]) {
      expect((await entriesOf(text)).entries).toEqual(right);
    }
  });

  test('goes in from JSON below a remark, which is refused alone', async () => {
    for (const text of ['[\n{"id":1},\n{"id":2}\n]\n', '{"id":1}\n{"id":2}\n', '{\n"id":1}\n{\n"id":2}\n']) {
      const { code, entries, stderr } = await entriesOf(`// exported today\n\n${text}`, '--format', 'json');
      expect([code, entries]).toEqual([2, ['1={"id":1}', '2={"id":2}']]);
      expect(stderr).toMatch(/line 1 is refused: not JSON.*\n$/);
    }
  });

  test('goes in from an object whose first line ends with a brace and a comma', async () => {
    expect((await entriesOf('{"a":{"b":1},\n"id":2}\n')).entries).toEqual(['2={"a":{"b":1},"id":2}']);
  });

  test.each<[string, string | Uint8Array, string[], RegExp]>([
    ['a code page', iconv.encode('id,c\n1,España\n', 'windows-1252'), [], /--encoding/],
    [
      'two encodings',
      Buffer.concat([Buffer.from('id\n1é\n'), Buffer.from([0xe9, 0x0a])]),
      [],
      /line 3: .*\n.*--encoding windows-1252/,
    ],
    [
      'two possible delimiters',
      '1;2,5\n2;3,5\n',
      ['--no-header', '--format', 'tsv'],
      /--delimiter comma or --delimiter semi/,
    ],
    ['quotes that may be letters', 'id\tt\n1\t"A"\n2\tB\n', [], /--quote none/],
    ['ditto marks', 'id\tt\n0\tA\n1\t"\n2\t"\n', [], /line 3 begins with a quote.*\n.*--quote none/],
    ['whole lines in quotes', '"id,n"\n"1,a"\n', [], /split them into columns/],
    ['an array that breaks off', '[{"id":1},{"id":2}', [], /not closed/],
    ['apostrophes as quotes', "'id','n'\n'1','a'\n", [], /--quote "'"/],
    ['a broken header', 'id,"n"x\nid,a\n1,b\n', ['--header'], /the header cannot be read/],
    ['a workbook', 'PK\u0003\u0004....', [], /CSV UTF-8/],
    ['other compression', Buffer.from('28b52ffd00000000', 'hex'), [], /zstd -dc/],
    ['a row above the names', '7,x\nid,v\n1,y\n', [], /--header-row 2/],
  ])('is refused as a whole, with the way out: %s', async (_, stdin, flags, next) => {
    const cluster = new FakeCluster();
    const { code, stderr } = await runOn(cluster, ['import', '-', '--key-column', 'id', ...flags], { stdin });
    expect(code).toBe(1);
    expect(stderr).toMatch(next);
    expect(cluster.get('1')).toBeUndefined();
  });

  test('has its key in the named column behind an index without a name', async () => {
    expect((await entriesOf(',ID,n\n0,a,x\n')).entries).toEqual(['a={"column1":"0","id":"a","n":"x"}']);
  });

  test.each([
    ['{"data":[{"id":1}]}', 'in "data", import only that array'],
    ['id,n\n1,"a \\"b\\""\n', 'escape quotes inside a field by doubling them'],
  ])('has rows refused with the way out: %j', async (stdin, way) => {
    expect(await entriesOf(stdin)).toMatchObject({ code: 2, stderr: expect.stringContaining(way) as string });
  });

  test('is read as the flags say', async () => {
    const polish = iconv.encode("junk\nid;name\n1;'Łódź; x'\n", 'windows-1250');
    const flags = ['--encoding', 'windows-1250', '--delimiter', 'semicolon', '--quote', "'", '--header-row', '2'];
    expect((await entriesOf(polish, ...flags)).entries).toEqual(['1={"id":"1","name":"Łódź; x"}']);
    expect((await entriesOf('id\tt\n1\t"A"\n2\tB\n', '--quote', 'none')).entries[0]).toBe('1={"id":"1","t":"\\"A\\""}');
    expect((await entriesOf('id, t\n1, a \n', '--no-trim')).entries).toEqual(['1={"id":"1","t":" a "}']);
    expect((await entriesOf('id,t\n1, a \n', '--trim')).entries).toEqual(['1={"id":"1","t":"a"}']);
  });
});

describe('rows with one key', () => {
  const CSV = 'id,v\na,1\nb,1\na,2\na,3\n';
  const run = (cluster: FakeCluster, ...flags: string[]): Promise<RunOutcome> =>
    runOn(cluster, ['import', '-', '--key-column', 'id', '-o', 'json', '--batch', '1', ...flags], { stdin: CSV });

  test('the last one wins with last, and only what is there is counted as stored', async () => {
    const cluster = new FakeCluster();
    const { code, stdout, stderr } = await run(cluster, '--on-duplicate', 'last');
    expect([code, JSON.parse(stdout)]).toMatchObject([0, { rows: 4, stored: 2, replaced: 2, refused: 0 }]);
    expect(stderr).toContain('2 duplicates, first in lines 2 and 4');
    expect([cluster.get('a'), cluster.get('b')]).toEqual(['{"id":"a","v":"3"}', '{"id":"b","v":"1"}']);
  });

  test('the first one wins with refuse, and by default nothing is stored', async () => {
    const cluster = new FakeCluster();
    const { code, stdout } = await run(cluster, '--on-duplicate', 'refuse');
    const reason = 'the key was already in line 2';
    expect([code, JSON.parse(stdout)]).toMatchObject([
      2,
      {
        stored: 2,
        refusedRows: [
          { line: 4, reason },
          { line: 5, reason },
        ],
      },
    ]);
    expect(cluster.get('a')).toBe('{"id":"a","v":"1"}');

    const other = new FakeCluster();
    expect(await run(other)).toMatchObject({
      code: 1,
      stdout: '',
      stderr: expect.stringContaining('--on-duplicate') as string,
    });
    expect(other.keys()).toEqual([]);
  });
});

test('rows live as long as the cluster says, whatever the clock of this machine', async () => {
  const cluster = new FakeCluster();
  const startMs = cluster.clock.wallMs();
  const at = (ms: number): string => new Date(startMs + ms).toISOString();
  const rows = [
    { key: 'over', value: 'x', expireAt: at(-1000) },
    { key: 'lives', value: 'x', expireAt: at(3_600_123) },
    { key: 'stays', value: 'x', revision: '17' },
  ];
  const stdin = rows.map((row) => `${JSON.stringify(row)}\n`).join('');
  const { code, stdout } = await runOn(cluster, ['import', '-', '--format', 'rows', '-o', 'json'], { stdin });
  expect([code, JSON.parse(stdout)]).toMatchObject([0, { stored: 2, expired: 1 }]);
  expect(['over', 'lives', 'stays'].map((key) => cluster.get(key))).toEqual([undefined, 'x', 'x']);
  // The moment itself is copied: counted anew from here, it would move by the time that the messages take.
  expect(cluster.data.get(Buffer.from('lives'))?.expireAtMs).toBe(startMs + 3_600_123);
});

test('Ctrl-C ends an import that waits for its input', async () => {
  const controller = new AbortController();
  const running = runAlone(['import', '-', '--dry-run', '--key-column', 'id'], {
    signal: controller.signal,
    stdin: new Promise<never>(() => {}) as never,
  });
  controller.abort(new Error('interrupted'));
  expect(await running).toMatchObject({ code: 130, stderr: 'interrupted before anything was stored\n' });
});

describe('rows as CSV', () => {
  const AT = '2130-03-04T12:00:00.000Z';
  const read = (stdin: string) => runAlone(['import', '-', '--format', 'rows', '--dry-run', '--print'], { stdin });

  test.each([
    `expireAt,value,key\r\n${AT},"x, y",a`,
    `KEY;Value;Expire_At\na;x, y;${AT}`,
    `note,key,value,expireAt\nold,a,"x, y",${AT}`,
    `Sessions\n\nkey,value,expireAt,\na,"x, y",${AT},`,
    `key,value,expireAt\na,"x, y",${AT}\n\uFEFFkey,value,expireAt`,
    'key|value|expireAt\na|x, y|Sat, 04 Mar 2130 12:00:00 GMT',
  ])('%j is read by its column names', async (text) => {
    const { code, stdout } = await read(text);
    expect([code, JSON.parse(stdout)]).toMatchObject([0, { key: 'a', value: 'x, y', expireAt: AT }]);
  });

  test.each([
    ...['03/04/2130', '3.4.2130', '2130-02-30', '3600', '60', 'in 5'].map((at) => [
      `key,value,expireAt\na,x,${at}`,
      `"${at}", which is ambiguous`,
    ]),
    ['{"key":"a","value":"x","expireAt":"03/04/2130"}', 'ambiguous'],
    [`key, value, expireAt\na, "x, y", ${AT}`, '--trim'],
    ['key,value,expireAt\na,x', '--allow-short-rows'],
    ['key,value,ttl\na,x,60', 'would never expire'],
    ['key,value,Value\na,x,y', '"value" twice'],
    ['key,name\na,x', 'no column "value"'],
  ])('%j is refused', async (text, reason) => {
    const { code, stdout, stderr } = await read(text);
    expect([code === 0, stdout, stderr]).toEqual([false, '', expect.stringContaining(reason)]);
  });
});
