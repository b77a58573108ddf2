/** Runs a test runner in a copy of the repository, so that neither it nor its workers outlive the time limit or this process. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';

export interface Exit {
  /** The exit code, or null if a signal ended the process. */
  readonly status: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

export async function runNode(copy: string, args: readonly string[], limitMs: number): Promise<Exit> {
  const env = { ...process.env, NO_COLOR: '1', TMPDIR: join(copy, 'scratch') };
  const child = spawn(process.execPath, args, { cwd: copy, env, detached: true, stdio: ['ignore', 'pipe', 'pipe'] });
  const output = { stdout: '', stderr: '' };
  for (const name of ['stdout', 'stderr'] as const) {
    child[name].setEncoding('utf8').on('data', (part: string) => (output[name] += part));
  }
  const kill = (): void => {
    try {
      process.kill(-(child.pid as number), 'SIGKILL');
    } catch {
      // The process group has already exited.
    }
  };
  const timer = setTimeout(kill, limitMs);
  // The runner must be gone before another listener removes the copy.
  process.prependListener('exit', kill);
  try {
    const [status] = (await once(child, 'close')) as [number | null];
    return { status, ...output };
  } finally {
    clearTimeout(timer);
    process.off('exit', kill);
  }
}
