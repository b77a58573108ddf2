/** Splits text into numbered lines. It buffers at most one line, and drops the text of a line that is too long to be stored. */

export type SourceLine =
  | { readonly type: 'line'; readonly line: number; readonly text: string }
  | { readonly type: 'too-long'; readonly line: number };

/** `lf` includes the line ends of Windows. The carriage return stays in the line, because it may belong to a quoted field. */
export type LineEnd = 'lf' | 'cr';

export const LINE_END_TEXT: Readonly<Record<LineEnd, string>> = { lf: '\n', cr: '\r' };

/** @param fromLine the lines above it are skipped */
export async function* readLines(
  source: AsyncIterable<string>,
  charsMax: number,
  lineEnd: LineEnd,
  fromLine: number = 1,
): AsyncGenerator<readonly SourceLine[], void, undefined> {
  let line = 0;
  // The beginning of the current line, or undefined once it is too long.
  let pending: string | undefined = '';
  const extended = (more: string): string | undefined =>
    pending === undefined || pending.length + more.length > charsMax ? undefined : pending + more;
  const finish = (last: string): SourceLine => {
    const text = extended(last);
    pending = '';
    line++;
    return text === undefined ? { type: 'too-long', line } : { type: 'line', line, text };
  };
  for await (const part of source) {
    const texts = part.split(LINE_END_TEXT[lineEnd]);
    const rest = texts.pop() as string;
    yield texts.map(finish).filter((one) => one.line >= fromLine);
    pending = extended(rest);
  }
  if (pending !== '' && line + 1 >= fromLine) {
    yield [finish('')];
  }
}
