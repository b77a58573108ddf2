/** Fits the text and the tables of the tour to the width of a terminal, which would otherwise break lines inside words and rows. */
import type { Section } from '../cli/output/printer.ts';

const SHORT_HEADS: Readonly<Record<string, string>> = { version: 'ver', 'conf-ver': 'conf' };
const DETAIL_INDENT = '      ';

/** Breaks the text between words. A word that is longer than the width gets a line of its own. */
export function wrapped(text: string, width: number, indent: string = ''): string {
  const lines = text.match(new RegExp(`\\S.{0,${Math.max(0, width - indent.length - 1)}}(?= |$)|\\S+`, 'g')) ?? [];
  return lines.map((line) => `${indent}${line}\n`).join('');
}

/** A table that is too wide gets narrower gaps and shorter heads, and each `detail` moves below its row. */
export function fitted(table: Section, width: number): string {
  const text = table.text(true);
  const cells = table.cells?.();
  if (cells === undefined || text.split('\n').every((line) => line.length <= width)) {
    return text;
  }
  const count = cells.heads.length - (cells.heads.at(-1) === 'detail' ? 1 : 0);
  const heads = cells.heads.slice(0, count).map((head) => (SHORT_HEADS[head] ?? head).toUpperCase());
  const widths = heads.map((head, i) => Math.max(head.length, ...cells.rows.map((row) => row[i]?.length ?? 0)));
  const gap = widths.reduce((sum, one) => sum + one + 2, -2) <= width ? '  ' : ' ';
  return [heads, ...cells.rows]
    .map((row) => {
      const line = widths.map((one, i) => (row[i] ?? '').padEnd(one)).join(gap);
      return `${line.trimEnd()}\n${wrapped(row[count] ?? '', width, DETAIL_INDENT)}`;
    })
    .join('');
}
