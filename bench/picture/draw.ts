/** Draws the replicas of each store over time, as SVG. */

/** A replica for as long as its range stayed the same. Its bounds are shares of the key space. */
export interface ReplicaSpan {
  readonly regionId: number;
  readonly storeId: number;
  readonly start: number;
  readonly end: number;
  readonly fromMs: number;
  toMs: number;
}

export interface Phase {
  readonly title: string;
  readonly fromMs: number;
}

const WIDTH = 880;
const LEFT = 60;
const TEXT_HEIGHT = 24;
const STORE_HEIGHT = 56;
const GAP = 8;
const COLORS = ['#4477aa', '#66ccee', '#228833', '#ccbb44', '#ee6677', '#aa3377'];

const text = (x: number, y: number, content: string): string => `<text x="${x}" y="${y}">${content}</text>`;

export function draw(spans: readonly ReplicaSpan[], phases: readonly Phase[], caption: string): string {
  const stores = [...new Set(spans.map(({ storeId }) => storeId))];
  const regions = [...new Set(spans.map(({ regionId }) => regionId))];
  const totalMs = Math.max(...spans.map(({ toMs }) => toMs));
  const xOf = (ms: number): number => Math.round(LEFT + (ms / totalMs) * (WIDTH - LEFT - GAP));
  const yOf = (row: number, share: number): number =>
    Math.round(TEXT_HEIGHT + row * (STORE_HEIGHT + GAP) + share * STORE_HEIGHT);
  const height = yOf(stores.length, 0) + TEXT_HEIGHT;
  const boxes = spans.map(({ regionId, storeId, start, end, fromMs, toMs }) => {
    const row = stores.indexOf(storeId);
    const color = COLORS[regions.indexOf(regionId) % COLORS.length];
    return `<path d="M${xOf(fromMs)} ${yOf(row, start)}H${xOf(toMs)}V${yOf(row, end)}H${xOf(fromMs)}z" fill="${color}"/>`;
  });
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${WIDTH} ${height}" font-family="sans-serif" font-size="13">`,
    `<rect width="${WIDTH}" height="${height}" fill="#fff"/>`,
    '<g stroke="#fff" stroke-width="0.7">',
    ...boxes,
    '</g>',
    ...phases.map(({ title, fromMs }) => text(xOf(fromMs), TEXT_HEIGHT - GAP, title)),
    ...stores.map((_, row) => text(GAP, yOf(row, 0.6), `Store ${row + 1}`)),
    text(LEFT, height - GAP, caption),
    '</svg>\n',
  ].join('\n');
}
