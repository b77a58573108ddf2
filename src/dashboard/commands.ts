/**
 * The commands that a page may ask for. The page shows and the server runs the same words, so the two cannot differ, and
 * the page names a command instead of sending one, so nothing else can be run.
 */
import { shellWord } from '../base/shell-word.ts';

export interface CommandForm {
  /** `<name>` is an argument; `--flag=<name>` a flag that is left out if it has no value. */
  readonly words: string;
}

export interface ActionForm extends CommandForm {
  readonly title: string;
  /** It knows `--dry-run`. */
  readonly hasPlan?: true;
  /** The value that has to be typed to go on. */
  readonly confirms?: string;
  /** The dialog begins with it. */
  readonly warning?: string;
}

export type Values = Readonly<Record<string, string | number>>;

/** Commands that change nothing. */
export const LOOKS = {
  region: { words: 'ctl region show <region>' },
  store: { words: 'ctl store show <store>' },
  // A frozen store must not hold up the other commands of its view.
  callers: { words: 'ctl store callers <store> --timeout 2s' },
  operator: { words: 'ctl operator show <operator>' },
  explainRegion: { words: 'ctl explain region <region>' },
  explainStore: { words: 'ctl explain store <store>' },
  explainScheduler: { words: 'ctl explain scheduler <name>' },
  explainCode: { words: 'ctl explain code <name>' },
  partitions: { words: 'ctl get partition' },
  assignments: { words: 'ctl get assignment' },
  document: { words: 'ctl describe <kind> <name>' },
  maintenance: { words: 'ctl maintenance status' },
  audit: { words: 'ctl maintenance log --limit 1000' },
  members: { words: 'ctl pd member list' },
  schedulers: { words: 'ctl scheduler list' },
  rules: { words: 'ctl rule list' },
  streams: { words: 'stream list' },
  stream: { words: 'stream show <name>' },
  groups: { words: 'group list' },
  group: { words: 'group describe <name>' },
} as const;

/** Commands that change something. Each takes `--reason`. */
export const ACTIONS = {
  split: { title: 'Split', words: 'ctl region split <region> --key=<key>', hasPlan: true },
  merge: { title: 'Merge', words: 'ctl region merge <region> <target>', hasPlan: true },
  move: { title: 'Move a replica', words: 'ctl region move <region> --from=<from> --to=<to>', hasPlan: true },
  lead: { title: 'Transfer leadership', words: 'ctl region transfer-leader <region> --to=<to>', hasPlan: true },
  cancel: { title: 'Cancel', words: 'ctl operator cancel <operator>' },
  pauseRegion: { title: 'Pause', words: 'ctl maintenance pause <region> --for=<for>', hasPlan: true },
  drainRegion: { title: 'Drain', words: 'ctl maintenance drain <region>', hasPlan: true },
  resumeRegion: { title: 'Resume', words: 'ctl maintenance resume <region>', hasPlan: true },
  resumeScheduling: { title: 'Resume scheduling', words: 'ctl region resume <region>' },
  pauseStore: { title: 'Pause', words: 'ctl maintenance pause --store=<store> --for=<for> --detach', hasPlan: true },
  removeStore: {
    title: 'Remove',
    words: 'ctl store drain <store> --yes',
    hasPlan: true,
    confirms: 'store',
    warning: 'This removes the store permanently. You can cancel the removal only until its last replica has moved.',
  },
  cancelRemoval: { title: 'Cancel removal', words: 'ctl store cancel-drain <store>' },
  resumeStore: { title: 'Resume', words: 'ctl maintenance resume --store=<store>', hasPlan: true },
  pauseScheduler: { title: 'Pause', words: 'ctl scheduler pause <name> --for=<for>' },
  resumeScheduler: { title: 'Resume', words: 'ctl scheduler resume <name>' },
  retry: { title: 'Retry', words: 'ctl retry assignment <name>' },
} as const;

export type LookName = keyof typeof LOOKS;
export type ActionName = keyof typeof ACTIONS;

/** @returns undefined if an argument is missing or would be taken for a flag */
export function wordsOf(form: CommandForm, values: Values): string[] | undefined {
  const words: string[] = [];
  for (const word of form.words.split(' ')) {
    const [, flag, name] = /^(?:(--[a-z-]+)=)?<(\w+)>$/.exec(word) ?? [];
    const value = name === undefined ? word : String(values[name] ?? '');
    if (flag === undefined) {
      if (name !== undefined && (value === '' || value.startsWith('-'))) {
        return undefined;
      }
      words.push(value);
    } else if (value !== '') {
      words.push(...(value.startsWith('-') ? [`${flag}=${value}`] : [flag, value]));
    }
  }
  return words;
}

export const actionWords = (form: ActionForm, values: Values): string[] | undefined =>
  wordsOf({ words: `${form.words} --reason=<reason>` }, values);

/** As it is typed into a POSIX shell. */
export const commandLine = (words: readonly string[]): string => ['braid', ...words].map(shellWord).join(' ');
