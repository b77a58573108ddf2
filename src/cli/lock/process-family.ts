/**
 * A command and the processes that it has started. The command leads a session of its own. On Linux, the family is that session, which
 * includes the process groups that programs such as `timeout` create. Elsewhere it is the command's process group.
 */
import { existsSync, readdirSync, readFileSync } from 'node:fs';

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

export class ProcessFamily {
  readonly #leader: number;
  readonly #sessions: Set<number>;
  /** The member that was found last. While it runs, no other process needs to be read. */
  #known: number;
  #isKilled = false;

  constructor(leader: number) {
    this.#leader = leader;
    this.#known = leader;
    this.#sessions = new Set([leader]);
  }

  /** Descendants in other sessions get the signal too, and belong to the family from then on. */
  signal(signal: NodeJS.Signals): void {
    this.#isKilled ||= signal === 'SIGKILL';
    const groups = HAS_PROC ? this.#withDescendants().map(({ group }) => group) : [];
    new Set([this.#leader, ...groups]).forEach((group) => signalGroup(group, signal));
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
