/**
 * Which code page a text that is not UTF-8 was written in. Bytes alone do not say; letter frequencies (chardet) rank the
 * code pages, and one is taken only if no other comes close, or if the others give the same text. Everything else is
 * for the user to say, who sees at once which reading is right.
 */
import { isAscii, isUtf8 } from 'node:buffer';
import { analyse } from 'chardet';
import iconv from 'iconv-lite';
import { InputFileError } from '../failure.ts';
import type { ImportSource } from './source.ts';

/** A reading that scores this share of the best one is a rival. */
const RIVAL_SHARE = 0.6;
/** With fewer different words, or a lower score, the frequencies mean little: the usual code pages are rivals, too. */
const WORDS_MIN = 20;
const SCORE_MIN = 20;
/** Characters of several bytes are told apart by few of them. */
const WIDE_SCORE_MIN = 50;
const WIDE_PAGES: ReadonlySet<string> = new Set(['shift_jis', 'euc-jp', 'euc-kr', 'big5', 'gb18030']);
const READINGS_SHOWN_MAX = 4;
const WORDS_MAX = 1000;
/** More odd letters than this say that a reading is wrong. */
const ODD_SHARE_MAX = 0.1;

/** What chardet calls a code page, and those that share most letters with it. */
const PAGES: Readonly<Record<string, readonly string[]>> = {
  'ISO-8859-1': ['windows-1252'],
  'ISO-8859-2': ['windows-1250', 'iso-8859-2'],
  'ISO-8859-5': ['iso-8859-5'],
  'ISO-8859-6': ['iso-8859-6'],
  'ISO-8859-7': ['windows-1253', 'iso-8859-7'],
  'ISO-8859-8': ['windows-1255'],
  'ISO-8859-9': ['windows-1254'],
  'windows-1250': ['windows-1250'],
  'windows-1251': ['windows-1251'],
  'windows-1252': ['windows-1252'],
  'windows-1253': ['windows-1253'],
  'windows-1254': ['windows-1254'],
  'windows-1255': ['windows-1255'],
  'windows-1256': ['windows-1256'],
  'windows-1257': ['windows-1257'],
  'KOI8-R': ['koi8-r'],
  Shift_JIS: ['shift_jis'],
  'EUC-JP': ['euc-jp'],
  'EUC-KR': ['euc-kr'],
  Big5: ['big5'],
  GB18030: ['gb18030'],
};
/** Looked at as well when chardet does not name them: it needs some text, and does not know old Macs and DOS. */
const USUAL_PAGES: readonly string[] = ['windows-1252', 'windows-1250', 'windows-1251', 'macintosh', 'cp850'];
const OLD_PAGES: ReadonlySet<string> = new Set(['macintosh', 'cp850']);

export interface Reading {
  readonly encoding: string;
  /** A word of the file as this encoding reads it. */
  readonly example: string;
}

export type LegacyEncoding =
  | { readonly type: 'known'; readonly reading: Reading }
  | { readonly type: 'unclear'; readonly readings: readonly Reading[] };

/** Judges lines of the file that have bytes beyond ASCII. */
export function legacyEncodingOf(sample: Uint8Array): LegacyEncoding {
  const bytes = Buffer.from(sample);
  const ranked = analyse(bytes).flatMap(({ name, confidence }) =>
    (PAGES[name] ?? []).map((encoding) => ({ encoding, confidence })),
  );
  // The usual name of each different text, the likeliest first.
  const readings: { encoding: string; confidence: number; text: string }[] = [];
  for (const { encoding, confidence } of [
    ...ranked,
    ...USUAL_PAGES.map((page) => ({ encoding: page, confidence: 0 })),
  ]) {
    const text = iconv.decode(bytes, encoding);
    const same = readings.find((other) => other.text === text);
    if (same !== undefined) {
      if (USUAL_PAGES.includes(encoding) && !USUAL_PAGES.includes(same.encoding)) {
        same.encoding = encoding;
      }
    } else if (isPlausible(text)) {
      readings.push({ encoding, confidence, text });
    }
  }
  const [best] = readings;
  if (best === undefined) {
    return { type: 'unclear', readings: [] };
  }
  const known = (reading: { readonly encoding: string; readonly text: string }): LegacyEncoding => {
    const others = readings.filter((other) => other !== reading).map(({ text }) => text);
    return { type: 'known', reading: { encoding: reading.encoding, example: exampleOf(reading.text, others) } };
  };
  const signs = readings.find(
    ({ encoding, text }) => encoding === 'windows-1252' && !/[^\0-\u007F]/.test(lettersOf(text)),
  );
  if (signs !== undefined) {
    // Quotes, dashes and currencies alone: in the code pages of Windows they are nearly the same.
    return known(signs);
  }
  const isTelling = WIDE_PAGES.has(best.encoding)
    ? best.confidence >= WIDE_SCORE_MIN
    : best.confidence >= SCORE_MIN && new Set(wordsOf(best.text)).size >= WORDS_MIN;
  const usual = readings.filter(({ encoding }) => USUAL_PAGES.includes(encoding));
  const usualBest = Math.max(0, ...usual.map(({ confidence }) => confidence));
  const rivals = isTelling
    ? readings.filter(({ confidence }) => confidence >= best.confidence * RIVAL_SHARE)
    : readings.filter((one) => usual.includes(one) || one.confidence * RIVAL_SHARE > usualBest);
  const [only, ...more] = rivals;
  if (only !== undefined && more.length === 0 && !OLD_PAGES.has(only.encoding)) {
    return known(only);
  }
  const shown = rivals.slice(0, READINGS_SHOWN_MAX);
  const texts = shown.map(({ text }) => text);
  return {
    type: 'unclear',
    readings: shown.map(({ encoding, text }) => ({ encoding, example: exampleOf(text, texts) })),
  };
}

const OTHER_SCRIPTS = String.raw`\p{Script=Cyrillic}\p{Script=Greek}\p{Script=Hebrew}\p{Script=Arabic}\p{Script=Han}\p{Script=Hangul}\p{Script=Katakana}`;

const lettersOf = (text: string): string => text.replace(/[^\p{L}]/gu, '');

/** What no language writes, or hardly ever. */
const ODD: RegExp = new RegExp(
  [
    // A capital behind a small letter, one of them beyond ASCII.
    String.raw`\p{Ll}(?=\p{Lu})(?:(?<=[^\0-\u007F])|(?=[^\0-\u007F]))`,
    // A sign or an opening quote glued to a letter; a dash inside a word.
    String.raw`\p{L}(?=[¤¥¦§¨¬¯±´¶¸¹²³¼½¾¿¡÷×‰ˆ˜†‡ƒ¢£µ‘“„‚‹])`,
    String.raw`\p{Ll}(?=[–—]\p{Ll})`,
    String.raw`[¤¦¨¬¯±´¶¸¹²³¼½¾×÷](?=\p{L})`,
    // Two scripts in one word.
    String.raw`\p{Script=Latin}(?=[${OTHER_SCRIPTS}])`,
    String.raw`[${OTHER_SCRIPTS}](?=\p{Script=Latin})`,
    // Accents on every letter.
    String.raw`[\u00C0-\u024F]{4}`,
  ].join('|'),
  'gu',
);

/** Whether letters stand where letters can stand. */
function isPlausible(text: string): boolean {
  if (/[\uFFFD\u0080-\u009F\uE000-\uF8FF]/.test(text)) {
    return false;
  }
  const beyondAscii = text.match(/[^\0-\u007F]/g)?.length ?? 0;
  const odd = text.match(ODD);
  return (odd?.length ?? 0) <= beyondAscii * ODD_SHARE_MAX;
}

const wordsOf = (text: string): string[] =>
  (text.match(/[\p{L}\p{M}\p{N}]*[^\0-\u007F][^\s,;|"]*/gu) ?? []).slice(0, WORDS_MAX);

/** The first word in which the readings differ; without others, the first one beyond ASCII. */
function exampleOf(text: string, others: readonly string[]): string {
  const words = wordsOf(text);
  const rivals = others.map(wordsOf);
  const at = words.findIndex((word, i) => rivals.some((rival) => rival[i] !== undefined && rival[i] !== word));
  return (words[Math.max(0, at)] ?? '').substring(0, 24);
}

/** Bytes of lines kept to judge the encoding by. */
const SAMPLE_BYTES_MAX = 64 * 1024;
const LF = 0x0a;

/** What of a file is UTF-8 and what is not, by lines with letters beyond ASCII. */
export interface EncodingSurvey {
  readonly validLines: number;
  readonly invalidLines: number;
  readonly firstInvalidLine: number;
  /** Lines that are not UTF-8. */
  readonly sample: Uint8Array;
}

/** Looks at a whole file. */
export async function surveyEncoding(source: AsyncIterable<Uint8Array>): Promise<EncodingSurvey> {
  const sample: Buffer[] = [];
  let sampleBytes = 0;
  let line = 0;
  let validLines = 0;
  let invalidLines = 0;
  let firstInvalidLine = 0;
  const look = (bytes: Buffer): void => {
    line++;
    if (isAscii(bytes)) {
      return;
    }
    if (isUtf8(bytes)) {
      validLines++;
      return;
    }
    invalidLines++;
    firstInvalidLine ||= line;
    if (sampleBytes < SAMPLE_BYTES_MAX) {
      const part = bytes.subarray(0, SAMPLE_BYTES_MAX - sampleBytes);
      sample.push(Buffer.from(part), Buffer.from('\n'));
      sampleBytes += part.length + 1;
    }
  };
  let rest: Buffer = Buffer.alloc(0);
  for await (const part of source) {
    const chunk = Buffer.concat([rest, part]);
    let at = 0;
    for (let end = chunk.indexOf(LF); end >= 0; end = chunk.indexOf(LF, at)) {
      look(chunk.subarray(at, end));
      at = end + 1;
    }
    rest = chunk.subarray(at);
    if (rest.length > SAMPLE_BYTES_MAX) {
      // Old Macs have no line feeds; any piece of text will do, cut where a character cannot be cut.
      const cut = rest.findLastIndex((byte) => byte < 0x80) + 1;
      look(rest.subarray(0, cut > 0 ? cut : rest.length));
      line--;
      rest = rest.subarray(cut > 0 ? cut : rest.length);
    }
  }
  look(rest);
  return { validLines, invalidLines, firstInvalidLine, sample: Buffer.concat(sample) };
}

/** One kind of line must outnumber the other so many times to be the file's encoding. */
const CLEAR_RATIO = 4;

/** The code page of a file that is not UTF-8; undefined when some broken lines are all that is wrong with it. */
export async function otherEncoding(source: ImportSource): Promise<Reading | undefined> {
  const { validLines, invalidLines, firstInvalidLine, sample } = await surveyEncoding(source.content());
  if (validLines >= invalidLines * CLEAR_RATIO) {
    return undefined;
  }
  if (validLines * CLEAR_RATIO > invalidLines) {
    throw new InputFileError(
      `${validLines} lines are UTF-8 and ${invalidLines} are not, the first of them line ${firstInvalidLine}`,
      'save the file in one encoding, or pass --encoding utf-8 to refuse only those lines',
    );
  }
  const judged = legacyEncodingOf(sample);
  if (judged.type === 'known') {
    return judged.reading;
  }
  const { readings } = judged;
  const shown = readings.map(({ encoding, example }) => `${JSON.stringify(example)} in ${encoding}`).join(', ');
  const [first] = readings;
  throw new InputFileError(
    `the text is not UTF-8, and its encoding cannot be detected${shown === '' ? '' : `: line ${firstInvalidLine} may have ${shown}`}`,
    `specify the encoding, for example --encoding ${first?.encoding ?? 'windows-1252'}, or save the file as UTF-8`,
  );
}
