/** The sweep as one picture: a panel for each dimension, with a row of labelled bars for each of its values. */
import { formatCount } from '../../src/cli/text-form.ts';

export interface Bar {
  readonly dimension: string;
  readonly value: string;
  readonly target: string;
  readonly perSecond: number;
  readonly errors: number;
}

const COLOURS: Readonly<Record<string, string>> = {
  braid: '#0072b2',
  'braid, one region': '#56b4e9',
  etcd: '#e69f00',
  nats: '#009e73',
  bare: '#999',
};
const COLUMN_WIDTH = 440;
const LABEL_WIDTH = 84;
const BAR_WIDTH_MAX = 220;
const LINE = 14;
const GAP = 8;

const text = (x: number, y: number, words: string, more: string = ''): string =>
  `<text x="${x}" y="${y}"${more}>${words.replaceAll('&', '&amp;').replaceAll('<', '&lt;')}</text>`;

function panel(title: string, bars: readonly Bar[]): { readonly shapes: string; readonly height: number } {
  const best = Math.max(1, ...bars.map(({ perSecond }) => perSecond));
  const shapes = [text(GAP, LINE, title, ' font-weight="bold" font-size="13"')];
  let y = LINE;
  for (const value of new Set(bars.map((bar) => bar.value))) {
    y += GAP;
    shapes.push(text(LABEL_WIDTH - GAP, y + 10, value, ' text-anchor="end"'));
    for (const { target, perSecond, errors } of bars.filter((bar) => bar.value === value)) {
      const width = Math.ceil((BAR_WIDTH_MAX * perSecond) / best);
      const failed = errors === 0 ? '' : `, ${formatCount(errors)} failed`;
      shapes.push(
        `<rect x="${LABEL_WIDTH}" y="${y}" width="${width}" height="${LINE - 2}" fill="${COLOURS[target]}"/>`,
        text(LABEL_WIDTH + width + 4, y + 10, `${target} ${formatCount(perSecond)}${failed}`),
      );
      y += LINE;
    }
  }
  return { shapes: shapes.join('\n'), height: y + LINE };
}

export function sweepChart(caption: string, bars: readonly Bar[]): string {
  const bottoms: [number, number] = [2 * LINE, 2 * LINE];
  const panels = [...new Set(bars.map(({ dimension }) => dimension))].map((title) => {
    const { shapes, height } = panel(
      title,
      bars.filter(({ dimension }) => dimension === title),
    );
    const column = bottoms[0] <= bottoms[1] ? 0 : 1;
    const top = bottoms[column];
    bottoms[column] += height;
    return `<g transform="translate(${column * COLUMN_WIDTH} ${top})">\n${shapes}\n</g>`;
  });
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${2 * COLUMN_WIDTH}" height="${Math.max(...bottoms)}" font-family="sans-serif" font-size="11">`,
    '<rect width="100%" height="100%" fill="white"/>',
    text(GAP, LINE, caption),
    ...panels,
    '</svg>\n',
  ].join('\n');
}
