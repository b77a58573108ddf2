/** Runs the commands that pages name. Pages that show the same share one run. */
import { ACTIONS, type ActionForm, actionWords, type CommandForm, LOOKS, type Values, wordsOf } from '../commands.ts';
import type { Output } from '../model.ts';
import { Refusal } from './refusal.ts';

/** Runs a command line, without the program's name, against the cluster. */
export type RunCommand = (words: readonly string[], actor: string) => Promise<Output>;

const SHARED_MS = 500;
const LOOKS_AT_ONCE_MAX = 64;

function formOf<Form>(forms: Readonly<Record<string, Form>>, name: string): Form {
  if (!Object.hasOwn(forms, name)) {
    throw new Refusal(404, `Unknown command. The available commands are ${Object.keys(forms).join(', ')}.`);
  }
  return forms[name] as Form;
}

function complete(form: CommandForm, words: string[] | undefined): string[] {
  if (words === undefined) {
    throw new Refusal(400, `An argument of "braid ${form.words}" is missing or begins with a dash.`);
  }
  return words;
}

export class CommandCalls {
  readonly #run: RunCommand;
  readonly #looks = new Map<string, Promise<Output>>();

  constructor(run: RunCommand) {
    this.#run = run;
  }

  /** @throws Refusal */
  look(name: string, values: Values): Promise<Output> {
    const form = formOf<CommandForm>(LOOKS, name);
    const words = complete(form, wordsOf(form, values));
    const key = JSON.stringify(words);
    let output = this.#looks.get(key);
    if (output === undefined) {
      if (this.#looks.size >= LOOKS_AT_ONCE_MAX) {
        throw new Refusal(429, 'The dashboard is overloaded. Retry in a second.');
      }
      output = this.#run(words, 'dashboard').finally(() => {
        setTimeout(() => this.#looks.delete(key), SHARED_MS).unref();
      });
      this.#looks.set(key, output);
    }
    return output;
  }

  /** @throws Refusal */
  act(name: string, values: Values, actor: string, isPlan: boolean): Promise<Output> {
    const form = formOf<ActionForm>(ACTIONS, name);
    const words = complete(form, actionWords(form, values));
    return this.#run(isPlan ? [...words, '--dry-run'] : words, actor);
  }
}
