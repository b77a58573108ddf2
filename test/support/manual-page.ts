/**
 * Reads the examples of a Markdown page and compares their shown output. The words after the language of a code block
 * say how a test treats it:
 *
 * | block                | meaning                                                                          |
 * |----------------------|----------------------------------------------------------------------------------|
 * | `sh`                 | Each line is run and must exit with 0, or with N if its comment has `exit code N` |
 * | `sh skip`, `sh long` | The block is not run, or is run only in the soak suite                            |
 * | `sh background`      | Each line starts a process that keeps running, and the test waits until it is ready |
 * | `js file=NAME`       | The block (in any language) is saved as NAME, for a later command to use          |
 * | `text output`        | The stdout and stderr of the preceding `sh` block                                 |
 * | `text output varies` | The same, but every number, size, duration and plural matches any other                |
 *
 * A page can also do what its text tells the reader to do, in comments that readers do not see:
 *
 * | comment                        | meaning                                                                   |
 * |--------------------------------|---------------------------------------------------------------------------|
 * | `<!-- test: run COMMAND -->`   | Runs a command                                                            |
 * | `<!-- test: start COMMAND -->` | Starts a process in the background                                        |
 * | `<!-- test: stop TEXT -->`     | Presses Ctrl-C in every background process whose command contains the text |
 *
 * In shown output, `...` matches any text within a line, and a line that holds only `...` matches any number of lines.
 */

export interface PageCommand {
  readonly line: string;
  readonly exitCode: number;
}

export type PageStep =
  | { readonly type: 'file'; readonly name: string; readonly text: string }
  | { readonly type: 'start'; readonly lines: readonly string[] }
  | { readonly type: 'stop'; readonly text: string }
  | { readonly type: 'commands'; readonly commands: readonly PageCommand[]; output?: ShownOutput };

export interface ShownOutput {
  readonly text: string;
  readonly varies: boolean;
}

const commandsOf = (code: string): PageCommand[] =>
  code
    .split(/(?<!\\)\n/)
    .filter((line) => !/^\s*(#|$)/.test(line))
    .map((line) => ({ line, exitCode: Number(/\s#.*\bexit code (\d+)/.exec(line)?.[1] ?? 0) }));

const BLOCK_OR_COMMENT = /^```(.*)\n([\s\S]*?)^```$|^<!-- test: (\w+) (.*) -->$/gm;

function hiddenStep(verb: string, argument: string): PageStep {
  switch (verb) {
    case 'run':
      return { type: 'commands', commands: commandsOf(argument) };
    case 'start':
      return { type: 'start', lines: [argument] };
    case 'stop':
      return { type: 'stop', text: argument };
    default:
      throw new Error(`a test comment must say run, start or stop, and not ${verb}`);
  }
}

export function stepsOf(page: string, isLong: boolean): PageStep[] {
  const steps: PageStep[] = [];
  let previous: (PageStep & { readonly type: 'commands' }) | undefined;
  for (const [, info = '', code = '', verb, argument = ''] of page.matchAll(BLOCK_OR_COMMENT)) {
    const [language, ...words] = info.split(' ');
    const name = words.find((word) => word.startsWith('file='))?.replace('file=', '');
    if (verb !== undefined) {
      steps.push(hiddenStep(verb, argument));
    } else if (language === 'sh' && words.includes('background')) {
      steps.push({ type: 'start', lines: commandsOf(code).map(({ line }) => line) });
    } else if (name !== undefined) {
      steps.push({ type: 'file', name, text: code });
    } else if (language === 'sh') {
      previous = { type: 'commands', commands: commandsOf(code) };
      if (!words.includes('skip') && (isLong || !words.includes('long'))) {
        steps.push(previous);
      }
    } else if (words.includes('output')) {
      if (previous === undefined || previous.output !== undefined) {
        throw new Error(`this output does not follow a block of commands:\n${code}`);
      }
      previous.output = { text: code, varies: words.includes('varies') };
    }
  }
  return steps;
}

/** Returns the commands of the blocks that the test of the page leaves out. */
export const skippedLines = (page: string): string[] =>
  [...page.matchAll(BLOCK_OR_COMMENT)].flatMap(([, info, code = '']) =>
    info === 'sh skip' ? commandsOf(code).map(({ line }) => line) : [],
  );

/** The examples after the marker `<!-- tested with Kafka -->` need a broker, and run in a cluster of their own. */
export function splitAtKafka(page: string): { readonly before: string; readonly after: string } {
  const [before = '', after = ''] = page.split(/^<!-- tested with Kafka -->$/m);
  return { before, after };
}

const QUANTITY = /\d+(?:[.,]\d+)*(?:(?: ?(?:[KMGT]iB|B)|ms|s)\b)?/g;

/** Column widths depend on the values, so runs of spaces and empty lines are not compared. */
function linesOf(text: string, varies: boolean): string[] {
  return (varies ? text.replaceAll(QUANTITY, '0').replaceAll(/\b(0 [a-z]+)s\b/g, '$1') : text)
    .split('\n')
    .map((line) => line.trim().replaceAll(/\s+/g, ' '))
    .filter((line) => line !== '');
}

export function matchesShown(actual: string, { text, varies }: ShownOutput): boolean {
  const escape = (part: string): string => part.replaceAll(/[.*+?^${}()|[\]\\]/g, '\\$&');
  const pattern = linesOf(text, varies)
    .map((line) => (line === '...' ? '(?:.*\\n)*' : `${line.split('...').map(escape).join('.*')}\\n`))
    .join('');
  return new RegExp(`^${pattern}$`).test(
    linesOf(actual, varies)
      .map((line) => `${line}\n`)
      .join(''),
  );
}
