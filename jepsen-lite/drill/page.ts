/** The commands and files of the production page. The drill has no copy of them, so it fails when the page is wrong. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { type PageStep, stepsOf } from '../../test/support/manual-page.ts';
import { ROOT } from '../cluster/programs.ts';
import { RunFailure } from '../run/verdict.ts';

const PAGE = 'docs/operating/production.md';

export interface Section {
  /** The lines of its blocks, without those marked `long`, which need the package registry. */
  readonly commands: readonly string[];
  /** The commands that keep running. */
  readonly services: readonly string[];
  readonly files: readonly { readonly name: string; readonly text: string }[];
}

const sectionOf = (steps: readonly PageStep[]): Section => ({
  commands: steps.flatMap((step) => (step.type === 'commands' ? step.commands.map(({ line }) => line) : [])),
  services: steps.flatMap((step) => (step.type === 'start' ? step.lines : [])),
  files: steps.filter((step) => step.type === 'file'),
});

export class Page {
  readonly #steps: ReadonlyMap<string, readonly PageStep[]>;
  readonly #used = new Set<string>();

  /** @param root the directory of the package whose manual is followed */
  constructor(root: string = ROOT) {
    const sections = readFileSync(join(root, PAGE), 'utf8').split(/^## /m);
    this.#steps = new Map(sections.map((text) => [text.slice(0, text.indexOf('\n')), stepsOf(text, false)]));
  }

  section(heading: string): Section {
    const steps = this.#steps.get(heading);
    if (steps === undefined) {
      throw new RunFailure('invalid', `${PAGE} has no section "${heading}"`);
    }
    this.#used.add(heading);
    return sectionOf(steps);
  }

  /** The headings of the sections that have commands or files which the drill has not asked for. */
  get unused(): readonly string[] {
    return [...this.#steps].flatMap(([heading, steps]) =>
      steps.length > 0 && !this.#used.has(heading) ? heading : [],
    );
  }
}

/** Changes a text for the first machine as the page says for the others. Lists of members stay as they are. */
export const forMachine = (text: string, number: number): string =>
  text.replaceAll(/^(?!.*10\.0\.0\.2\b).*$/gm, (line) =>
    line
      .replaceAll(/\b(pd|node|10\.0\.0\.)1\b/g, `$1${number}`)
      .replaceAll('zone=a', `zone=${'abc'[(number - 1) % 3]}`),
  );
