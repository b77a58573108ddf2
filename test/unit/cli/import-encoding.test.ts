import iconv from 'iconv-lite';
import { expect, test } from 'vitest';
import { encodingNamed, readText } from '../../../src/cli/import/encoding.ts';

async function decoded(bytes: Uint8Array, encoding: string | undefined, cut = bytes.length): Promise<string> {
  async function* parts(): AsyncGenerator<Uint8Array> {
    yield* [bytes.subarray(0, cut), bytes.subarray(cut)];
  }
  let text = '';
  for await (const part of readText(parts(), encoding)) {
    text += part;
  }
  return text;
}

test.each(['utf-8', 'utf-16le', 'utf-16be', 'windows-1252', 'macintosh', 'shift_jis', 'gb18030'])(
  '%s is read wherever its parts end',
  async (encoding) => {
    const text = /^(shift|gb|utf)/.test(encoding) ? 'id,北京,a|b\n' : 'Zoë,Jürgen,50 £\n';
    const bytes = iconv.encode(text, encoding);
    for (let cut = 0; cut <= bytes.length; cut++) {
      expect(await decoded(bytes, encoding, cut)).toBe(text);
    }
  },
);

test.each([
  ['euc-kr', '8c63b9e6b0a2c7cf', '똠방각하'],
  ['big5-hkscs', '9def', '嘅'],
  ['gbk', '81308130', '\u0080'],
  ['iso-2022-jp', '1b2442467c1b2842', '日'],
])('%s reads the bytes %s as %s', async (name, hex, text) => {
  expect(await decoded(Buffer.from(hex, 'hex'), encodingNamed(name))).toBe(text);
});

test('every Hangul syllable is read from euc-kr', async () => {
  const text = String.fromCharCode(...Array.from({ length: 11_172 }, (_, i) => 0xac00 + i));
  expect(await decoded(iconv.encode(text, 'cp949'), 'euc-kr', 1001)).toBe(text);
});

test('windows-1252 has its own quotes and the euro', async () => {
  expect(await decoded(Uint8Array.of(0x80, 0x93, 0x41, 0x94), encodingNamed('latin1'))).toBe('€“A”');
});

test.each(['utf-8', 'utf-16le', 'utf-16be'])(
  'the byte order mark of %s decides, and is removed once',
  async (encoding) => {
    const bytes = iconv.encode('\uFEFFé\n\uFEFFb', encoding);
    expect([await decoded(bytes, undefined), await decoded(bytes, 'windows-1252')]).toEqual([
      'é\n\uFEFFb',
      'é\n\uFEFFb',
    ]);
  },
);

test('UTF-16 is not read as a code page', async () => {
  await expect(decoded(Buffer.from('é,a', 'utf16le'), 'windows-1252')).rejects.toThrow(/zero bytes/);
});

test('a zero byte in a row is kept', async () => {
  expect(await decoded(Buffer.from('id\na\0\n'), undefined)).toBe('id\na\0\n');
});

test.each<[string | undefined, Uint8Array, number, number]>([
  [undefined, Buffer.concat([Buffer.from('a\né\nb\n'), Buffer.from([0xe9, 0x0a])]), 3, 4],
  [undefined, Buffer.from('a\nb\né').subarray(0, -1), 3, 3],
  ['shift_jis', Buffer.from([0x61, 0x0a, 0x81, 0x0a]), 3, 2],
  ['euc-kr', Buffer.from([0x61, 0x0a, 0x0a, 0xb0]), 2, 3],
  ['utf-16le', Buffer.from([0x61, 0, 0x00, 0xd8, 0x62, 0]), 6, 1],
])('invalid bytes are refused with their line (%#)', async (encoding, bytes, cut, line) => {
  await expect(decoded(bytes, encoding, cut)).rejects.toMatchObject({
    code: 'InputFile',
    message: expect.stringContaining(`line ${line}: `) as string,
    hint: expect.stringContaining('--encoding windows-1252') as string,
  });
});

test('encodings have the names of the Encoding Standard', () => {
  expect(['UTF8', 'UTF-16LE', 'ISO-8859-1', 'CP1252', 'Windows-1250'].map(encodingNamed)).toEqual([
    'utf-8',
    'utf-16le',
    'windows-1252',
    'windows-1252',
    'windows-1250',
  ]);
  for (const name of ['klingon', 'base64']) {
    expect(() => encodingNamed(name)).toThrow(/is not supported/);
  }
});
