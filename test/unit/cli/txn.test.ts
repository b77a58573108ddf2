/** `braid txn`: its input format and what it does. */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { escapeKey, utf8 } from '../../../src/base/bytes.ts';
import { InputFileError } from '../../../src/cli/failure.ts';
import { parseScript } from '../../../src/cli/txn/script.ts';
import { runsOf } from '../../support/replay.ts';
import { FakeCluster } from '../client/fake-cluster.ts';
import { runOn } from './harness.ts';

const parse = (text: string) => parseScript(text, 'in', 'text');

async function run(stdin: string, ...flags: string[]) {
  const cluster = new FakeCluster({ splits: ['m'] });
  cluster.put('a', '1', { revision: 5n });
  cluster.put('x1', 'one');
  cluster.put('x2', 'two');
  const ended = await runOn(cluster, ['txn', ...flags], { stdin });
  return { ...ended, content: Object.fromEntries(cluster.keys().map((key) => [key, cluster.get(key)])), cluster };
}

describe('the command', () => {
  test('runs the first branch in order, over two regions, and leaves no lock', async () => {
    const { code, stdout, content, cluster } = await run(
      'if\nvalue(a) = 1\nthen\nput b "two words"\ndel x --prefix\nget a c\nelse\nput never 1',
      '-o',
      'json',
    );
    expect([code, content, cluster.txn.locks.size]).toEqual([0, { a: '1', b: 'two words' }, 0]);
    expect(JSON.parse(stdout)).toMatchObject({
      kind: 'TransactionResult',
      succeeded: true,
      commitTs: expect.stringMatching(/^\d+$/) as string,
      results: [
        { operation: 'put', key: 'b' },
        { operation: 'del', deleted: 2 },
        {
          entries: [
            { key: 'a', value: '1' },
            { key: 'b', value: 'two words' },
          ],
        },
      ],
    });
  });

  test("runs the second branch of etcdctl's format with a byte order mark and CRLF, and exits with 5", async () => {
    const { code, stdout, content } = await run(
      '\ufeffmod("a") > "0"\r\nvalue("a") = "2"\r\n\r\nput a 3\r\n\r\nput b 4\r\nget a\r\n\r\n',
    );
    expect([code, content]).toMatchObject([5, { a: '1', b: '4' }]);
    expect(stdout).toMatch(/succeeded +no: the condition in line 2 does not hold\nput b +stored\nget a +1\n/);
  });

  test.each([
    ['exists(a)', 0],
    ['# heading\n\nabsent(a)\n\nput a 1', 5],
    ['absent(a)', 5],
    ['absent(b)', 0],
    ['value(b) != 1', 5],
    ['value(a) < 2', 0],
    ['value(a)>=10', 5],
    ['revision(a) = 5', 0],
    ['revision(a) <= 4', 5],
    ['revision(b) == 0', 0],
    ['create("b") = "0"', 0],
    ['version(a) > 0', 0],
  ])('the condition %s gives the exit code %i', async (condition, code) => {
    expect((await run(condition)).code).toBe(code);
  });

  test('sends nothing if any line is wrong', async () => {
    const { code, stderr, cluster } = await run('put a 2\nput b');
    expect([code, cluster.received]).toEqual([1, []]);
    expect(stderr).toContain('stdin:2: put has no value');
  });
});

describe('the parser', () => {
  test.each([
    ['exists(a)\nput a 1', 'in:2: an operation is among the conditions'],
    ['put a 1\n\nput b 2', 'in:3: this line can never run'],
    ['exists(a)\n\n\n\nput b 2', 'in:5: this line comes after the third'],
    ['exists(a)\nelse\nthen', 'in:3: "then" is out of order'],
    ['put a 1\nif\nexists(a)', 'in:2: "if" is out of order'],
    ['# nothing\n', 'holds no condition and no operation'],
    ['then\nset a 1', 'in:2: the line is not an operation'],
    ['size(a) = 1', 'in:1: the line is not a condition'],
    ['value(a b) = 1', 'not followed by ")"'],
    ['value(a) = 1 and exists(b)', 'more text after the condition'],
    ['version(a) = 2', 'keys have no version'],
    ['revision(a) = x', 'compared with a number'],
    ['put a two words', 'too many arguments'],
    ["put a 'x'", 'single quotes'],
    ['put a "open', 'does not end with a quote'],
    [String.raw`put a \q`, 'escape is invalid'],
    ['put "" 1', 'the key is missing or empty'],
    ['del "" --prefix', 'the key is missing or empty'],
    ['del b a', 'the range is empty'],
    ['put a 1 --ttl 5', '--ttl needs a duration'],
    ['put a 1 --lease=7', 'put does not take "--lease=7"'],
  ])('refuses %j', (text, message) => {
    expect(() => parse(text)).toThrow(message);
  });

  test('reads comments, escapes, a time to live and other key formats', () => {
    expect(parse('# note\nput "a b" "\\"\\n\\\\n\\x41é" --ttl=2s').success).toEqual([
      { type: 'put', key: utf8('a b'), value: utf8('"\n\\nAé'), ttlMs: 2000 },
    ]);
    expect(parseScript('del 00ff', 'in', 'hex').success).toEqual([{ type: 'del', key: Uint8Array.of(0, 255) }]);
  });

  test('any key and value can be written in quotes', async () => {
    const quoted = (bytes: Uint8Array): string => `"${escapeKey(bytes).replaceAll('"', '\\"')}"`;
    await fc.assert(
      fc.property(fc.uint8Array({ minLength: 1 }), fc.uint8Array(), (key, value) => {
        const script = parse(`value(${quoted(key)}) = ${quoted(value)}\n\nput ${quoted(key)} ${quoted(value)}`);
        expect(script).toMatchObject({ conditions: [{ key, value }], success: [{ key, value }] });
      }),
      { numRuns: runsOf(1000), seed: 1 },
    );
  });

  test('any text is either read or refused with its line', async () => {
    const pieces = fc.constantFrom(
      ...'if then else put get del value( mod( exists( ) = != < " \\ \\x --prefix --ttl 1s 0 a # \n \n \r\n'.split(' '),
      ' ',
      ' ',
      '\t',
    );
    await fc.assert(
      fc.property(
        fc.array(fc.oneof({ weight: 9, arbitrary: pieces }, fc.string({ unit: 'binary', maxLength: 2 })), {
          maxLength: 24,
        }),
        (parts) => {
          try {
            parse(parts.join(''));
          } catch (error) {
            expect(error).toBeInstanceOf(InputFileError);
            expect((error as Error).message).toMatch(/^in(:\d+: | holds no)/);
          }
        },
      ),
      { numRuns: runsOf(10_000), seed: 1 },
    );
  });
});
