import iconv from 'iconv-lite';
import { describe, expect, test } from 'vitest';
import { encodingNamed, encodingOfHead, toUtf8 } from '../../../src/cli/import/encoding.ts';
import { legacyEncodingOf } from '../../../src/cli/import/legacy-encoding.ts';

async function* one(...parts: readonly Uint8Array[]): AsyncGenerator<Uint8Array> {
  yield* parts;
}

async function decoded(bytes: Uint8Array, encoding: string, cut = 3): Promise<string> {
  const parts: Uint8Array[] = [];
  for await (const part of toUtf8(one(bytes.subarray(0, cut), bytes.subarray(cut)), encoding)) {
    parts.push(part);
  }
  return Buffer.concat(parts).toString('utf8');
}

describe('encodingOfHead', () => {
  test.each(['utf-16le', 'utf-16be'])('knows %s with and without a mark', (encoding) => {
    for (const text of ['id,name\n1,Zoë\n', 'id,name\n1,北京市朝阳区建国路八十八号院三号楼\n']) {
      expect(encodingOfHead(iconv.encode(text, encoding))).toBe(encoding);
      expect(encodingOfHead(iconv.encode(text, encoding, { addBOM: true }))).toBe(encoding);
    }
  });

  test('takes other text for UTF-8, a zero byte in it included', () => {
    expect(encodingOfHead(Buffer.from(`id,name\n1,Zoë\0\n${'2,Bob\n'.repeat(20)}`))).toBe('utf-8');
    expect(encodingOfHead(new Uint8Array(0))).toBe('utf-8');
  });
});

describe('toUtf8', () => {
  test.each(['utf-16le', 'utf-16be', 'windows-1252', 'cp850', 'shift_jis', 'gb18030'])(
    'reads %s cut anywhere',
    async (encoding) => {
      const text = /^(shift|gb|utf)/.test(encoding) ? 'id,北京,a|b\n' : 'Zoë,Jürgen,50 £\n';
      const bytes = iconv.encode(text, encoding);
      for (let cut = 0; cut <= bytes.length; cut++) {
        expect(await decoded(bytes, encoding, cut)).toBe(text);
      }
    },
  );

  test('reads windows-1252 as it is, with its own quotes and the euro', async () => {
    expect(await decoded(Uint8Array.of(0x80, 0x93, 0x41, 0x94), encodingNamed('latin1'))).toBe('€“A”');
  });

  test('fails where bytes mean nothing, with the line', async () => {
    await expect(decoded(Buffer.from([0x61, 0x0a, 0x81, 0x0a]), 'shift_jis')).rejects.toThrow(
      /line 2 or shortly after/,
    );
    const half = Buffer.from([0x61, 0, 0x00, 0xd8, 0x62, 0]);
    await expect(decoded(half, 'utf-16le')).rejects.toMatchObject({ code: 'InputFile' });
  });

  test('knows encodings by the names people use, and no others', () => {
    expect(['UTF8', 'utf-8-sig', 'UTF-16LE', 'ISO-8859-1', 'CP1252', 'Windows-1250'].map(encodingNamed)).toEqual([
      'utf-8',
      'utf-8',
      'utf-16le',
      'windows-1252',
      'windows-1252',
      'windows-1250',
    ]);
    for (const name of ['klingon', 'base64', 'utf-16']) {
      expect(() => encodingNamed(name)).toThrow(/there is no encoding/);
    }
  });
});

describe('legacyEncodingOf', () => {
  const judge = (text: string, encoding: string): ReturnType<typeof legacyEncodingOf> =>
    legacyEncodingOf(iconv.encode(text, encoding));

  const PLACES: Readonly<Record<string, string>> = {
    'windows-1252':
      'Orléans Besançon Nîmes Béziers Évreux Angoulême Châteauroux Mâcon Hélène François Zoé Gaël Noël Benoît Jérôme Hervé Chloé Amélie Thérèse Agnès Geneviève forêt hôtel',
    'windows-1250':
      'Łódź Kraków Gdańsk Poznań Wrocław Białystok Częstochowa Rzeszów Toruń Świdnica Żory Ząbki Małgorzata Paweł Michał Łukasz Grażyna Wiśniewski Wójcik Kamiński',
    'windows-1251':
      'Москва Казань Самара Омск Уфа Пермь Воронеж Волгоград Саратов Иван Мария Сергей Анна Дмитрий Елена Андрей Ольга Павел Борис Вера',
    shift_jis: '東京都 大阪府 京都府 北海道 神奈川県 田中太郎 鈴木一郎 佐藤花子 ありがとう カタカナ 株式会社 価格',
    big5: '臺北市 高雄市 臺中市 陳怡君 林志明 公司 價格 我們的 是不是 中國 台灣',
  };

  test.each(Object.keys(PLACES))('knows %s by its letters', (encoding) => {
    const judged = judge((PLACES[encoding] as string).replaceAll(' ', '\n'), encoding);
    expect(judged).toMatchObject({ type: 'known', reading: { encoding } });
    expect(PLACES[encoding]).toContain(judged.type === 'known' ? judged.reading.example : '?');
  });

  test('knows windows-1252 by few letters if all readings agree, and by its signs', () => {
    for (const text of ['1,Zoë\n3,Jürgen\n', 'don’t\n“hi” – 5 €\n']) {
      expect(judge(text, 'windows-1252')).toMatchObject({ type: 'known', reading: { encoding: 'windows-1252' } });
    }
  });

  test('names the readings when letters do not tell, the right one among them', () => {
    for (const [encoding, text] of [
      ['windows-1252', 'España\nPeña\n'],
      ['windows-1250', 'Győr\nPécs\nErdős\n'],
      ['macintosh', 'Zoë\n'],
      ['cp850', 'Zoë\nJürgen\n'],
    ] as const) {
      const judged = judge(text, encoding);
      expect(judged.type).toBe('unclear');
      expect(judged.type === 'unclear' && judged.readings).toContainEqual({ encoding, example: text.split('\n')[0] });
    }
  });
});
