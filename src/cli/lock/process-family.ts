/**
 * A command and the processes that it has started. The command leads a session of its own. On Linux, the family is that session, which
 * includes the process groups that programs such as `timeout` create. Elsewhere it is the command's process group.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, write } from 'node:fs';

interface ProcessStatus {
  readonly pid: number;
  readonly parent: number;
  readonly group: number;
  readonly session: number;
}

export const HAS_GROUPS: boolean = process.platform !== 'win32';
const HAS_PROC = process.platform === 'linux' && existsSync('/proc/self/stat');
/** The position of the number of threads among the fields after the name. */
const THREADS_FIELD = 17;
const POLL_MS = 25;
const TASKKILL = `${process.env['SystemRoot'] ?? 'C:\\Windows'}\\System32\\taskkill.exe`;

/** Returns undefined if the process has exited. That includes zombies, which a container without an init process never removes. */
function statusOf(pid: number): ProcessStatus | undefined {
  try {
    const text = readFileSync(`/proc/${pid}/stat`, 'latin1');
    const fields = text.slice(text.lastIndexOf(')') + 2).split(' ');
    const [state, parent, group, session] = fields;
    return state === 'Z' && fields[THREADS_FIELD] === '1'
      ? undefined
      : { pid, parent: Number(parent), group: Number(group), session: Number(session) };
  } catch {
    return undefined;
  }
}

const allProcesses = (): ProcessStatus[] =>
  readdirSync('/proc').flatMap((name) => (/^\d+$/.test(name) ? (statusOf(Number(name)) ?? []) : []));

/** Returns whether the group exists. */
export function signalGroup(group: number, signal: NodeJS.Signals | 0): boolean {
  try {
    return process.kill(HAS_GROUPS ? -group : group, signal);
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EPERM';
  }
}

/** Returns whether a process, or every process of a group if `target` is negative, belongs to a user that this one may not signal. */
function isForbidden(target: number): boolean {
  try {
    process.kill(target, 0);
    return false;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EPERM';
  }
}

export class ProcessFamily {
  readonly #leader: number;
  readonly #sessions: Set<number>;
  /** The member that was found last. While it runs, no other process needs to be read. */
  #known: number;
  #isKilled = false;
  readonly #stderr: number;
  #warned = new Set<number>();

  /** @param stderr the file descriptor for warnings, which must appear even if `braid lock` has been stopped or killed */
  constructor(leader: number, stderr: number) {
    this.#stderr = stderr;
    this.#leader = leader;
    this.#known = leader;
    this.#sessions = new Set([leader]);
  }

  /** Descendants in other sessions get the signal too, and belong to the family from then on. */
  signal(signal: NodeJS.Signals): void {
    this.#isKilled ||= signal === 'SIGKILL';
    if (!HAS_GROUPS && signalGroup(this.#leader, 0)) {
      // Every signal kills on Windows, and the program that a batch file has started would outlive its `cmd.exe`.
      spawnSync(TASKKILL, ['/pid', String(this.#leader), '/t', '/f'], { stdio: 'ignore' });
    }
    const members = HAS_PROC ? this.#withDescendants() : [];
    // A signal to a group succeeds if it reaches any of its processes, so each process is checked.
    const targets = members.length > 0 ? members.map(({ pid }) => pid) : [HAS_GROUPS ? -this.#leader : this.#leader];
    const forbidden = targets.filter(isForbidden).map(Math.abs);
    new Set([this.#leader, ...members.map(({ group }) => group)]).forEach((group) => signalGroup(group, signal));
    this.#warn(forbidden, signal);
  }

  /** Each process is reported once for SIGKILL, which is repeated until it exits. */
  #warn(forbidden: readonly number[], signal: NodeJS.Signals): void {
    const pids = forbidden.filter((pid) => !this.#warned.has(pid));
    this.#warned = new Set(signal === 'SIGKILL' ? forbidden : []);
    if (pids.length > 0) {
      const text = `warning: braid lock is not permitted to send ${signal} to process ${pids.join(', ')} of the command, which keeps running even if the lock is lost; stop it as its user\n`;
      write(this.#stderr, text, () => {});
    }
  }

  /** Returns the id of a process that is still running, or that of its group. */
  survivor(): number | undefined {
    if (!HAS_PROC) {
      return signalGroup(this.#leader, 0) ? this.#leader : undefined;
    }
    const isMember = (status: ProcessStatus | undefined): boolean => this.#sessions.has(status?.session ?? -1);
    // One pass misses a process whose parent starts it and exits during that pass.
    const found =
      [statusOf(this.#known)].find(isMember) ?? allProcesses().find(isMember) ?? allProcesses().find(isMember);
    this.#known = found?.pid ?? this.#known;
    return found?.pid;
  }

  async exited(): Promise<void> {
    while (this.survivor() !== undefined) {
      if (this.#isKilled) {
        this.signal('SIGKILL');
      }
      await new Promise((resolve) => setTimeout(resolve, POLL_MS));
    }
  }

  #withDescendants(): ProcessStatus[] {
    const all = allProcesses();
    for (;;) {
      const members = all.filter(({ session }) => this.#sessions.has(session));
      const pids = new Set(members.map(({ pid }) => pid));
      const detached = all.filter(({ pid, parent }) => pids.has(parent) && !pids.has(pid));
      if (detached.length === 0) {
        return members;
      }
      detached.forEach(({ session }) => this.#sessions.add(session));
    }
  }
}
