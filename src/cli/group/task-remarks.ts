/** What a running task says on stderr: a line when its part in the group changes, and its troubles without repetition. */
import { AppError } from '../../base/app-error.ts';
import type { RunOptions } from '../../client/group/options.ts';
import type { TaskStatus } from '../../taskgroup/task-options.ts';
import type { Session } from '../session.ts';

type Logger = NonNullable<RunOptions['log']>;

/** A trouble that lasts is told again after so long. */
const REPEAT_MS = 10_000;

const stamped = (text: string): string => `${new Date().toISOString()} ${text}`;

function statusText({ phase, generation, isLeader, reading, failed }: TaskStatus): string {
  const gone = failed.length === 0 ? '' : `, and holds ${failed.length} whose history has expired`;
  const share = `reads ${reading.length} ${reading.length === 1 ? 'partition' : 'partitions'}${gone}`;
  switch (phase) {
    case 'SYNCING':
      return 'reads the sync topic';
    case 'JOINING':
      return 'joins';
    case 'WAIT_EPOCH':
      return `waits for a new epoch, ${share}`;
    case 'ACTIVE':
      return `${isLeader ? 'leads' : 'works in'} generation ${generation}, ${share}`;
    case 'FENCED':
      return 'is no longer a member';
    case 'LEFT':
      return 'has left';
  }
}

export function statusTeller({ printer }: Session): (status: TaskStatus) => void {
  let told = '';
  return (status) => {
    const text = `task ${status.taskID} ${statusText(status)}`;
    if (text !== told) {
      told = text;
      void printer.note(stamped(text));
    }
  };
}

/** Prints every warning, because each names another record or event. */
export const warningTeller =
  ({ io }: Session) =>
  (text: string): void =>
    void io.stderr.write(stamped(`warning: ${text}\n`));

const fieldText = ([name, value]: [string, unknown]): string =>
  value instanceof Error
    ? `; ${value.message}${value instanceof AppError && value.hint !== undefined ? ` (${value.hint})` : ''}`
    : `; ${name} ${String(value)}`;

export function taskLogger(session: Session): Logger {
  const { verbose, debug } = session.options;
  const toldMs = new Map<string, number>();
  const teller =
    (level: string, isWanted: boolean): Logger['warn'] =>
    (fields, message) => {
      const isFresh = session.elapsedMs - (toldMs.get(message) ?? -REPEAT_MS) >= REPEAT_MS;
      if (isWanted && (isFresh || verbose || debug)) {
        toldMs.set(message, session.elapsedMs);
        void session.io.stderr.write(
          stamped(`${level}: ${message}${Object.entries(fields).map(fieldText).join('')}\n`),
        );
      }
    };
  const logger: Logger = {
    debug: teller('debug', debug),
    info: teller('info', verbose || debug),
    warn: teller('warning', true),
    error: teller('error', true),
    child: () => logger,
    debugEnabled: debug,
  };
  return logger;
}
