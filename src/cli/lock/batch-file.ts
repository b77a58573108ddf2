/** Starts a `.cmd` or `.bat` file, such as `npm` on Windows. Only `cmd.exe` can run one, and it must not interpret the arguments. */
import { existsSync } from 'node:fs';
import { win32 } from 'node:path';

/** `cmd.exe` expands this variable once, so percent signs in its value stay text. */
const LINE_VARIABLE = 'LOCKED_COMMAND_LINE';

export interface Launch {
  readonly program: string;
  readonly args: readonly string[];
  readonly env: NodeJS.ProcessEnv;
  readonly windowsVerbatimArguments?: true;
}

const variableOf = (env: NodeJS.ProcessEnv, name: string): string | undefined =>
  Object.entries(env).find(([key]) => key.toUpperCase() === name)?.[1];

/** Returns the file that `cmd.exe` would choose, except that a bare name is not searched in the current directory. */
function find(program: string, env: NodeJS.ProcessEnv, exists: (path: string) => boolean): string | undefined {
  const extensions = ['.com', '.exe', '.bat', '.cmd'];
  const isComplete = extensions.includes(win32.extname(program).toLowerCase());
  const names = isComplete ? [program] : extensions.map((extension) => program + extension);
  const path = (variableOf(env, 'PATH') ?? '').replaceAll('"', '').split(';').filter(Boolean);
  const directories = win32.basename(program) === program ? path : ['.'];
  return directories.flatMap((directory) => names.map((name) => win32.resolve(directory, name))).find(exists);
}

/** A doubled quote keeps the rest of the word inside the quotes, both for `cmd.exe` and for the program that the file starts. */
function quote(word: string): string {
  if (/[\r\n]/.test(word)) {
    throw new Error('an argument of a batch file cannot contain a line break');
  }
  return /^[\w@+./:\\-]+$/.test(word) ? word : `"${word.replaceAll(/(\\*)("|$)/g, '$1$1$2$2')}"`;
}

/** Returns the launch unchanged unless its program is a batch file. Call this only on Windows. */
export function throughCmd(launch: Launch, exists: (path: string) => boolean = existsSync): Launch {
  const file = find(launch.program, launch.env, exists);
  if (file === undefined && /\.(bat|cmd)$/i.test(launch.program) && exists(win32.resolve(launch.program))) {
    throw new Error(`it is not on the PATH; write .\\${launch.program} to run the file in the current folder`);
  }
  if (file === undefined || !/\.(bat|cmd)$/i.test(file)) {
    return launch;
  }
  return {
    program: variableOf(launch.env, 'COMSPEC') ?? 'cmd.exe',
    args: ['/d', '/v:off', '/s', '/c', `"%${LINE_VARIABLE}%"`],
    env: { ...launch.env, [LINE_VARIABLE]: [`"${file}"`, ...launch.args.map(quote)].join(' ') },
    windowsVerbatimArguments: true,
  };
}
