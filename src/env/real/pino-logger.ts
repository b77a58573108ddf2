/**
 * Structured logging with pino: one JSON object a line, written to standard error or a file. The only importer of
 * pino. Every line is handed to the operating system within the call: an asynchronous writer could not be waited for when
 * the process has to stop at once, and the last lines are the ones that matter.
 */
import { pino, stdSerializers } from 'pino';
import type { LogFields, Logger, LogLevel } from '../log.ts';
import { LogFile } from './log-file.ts';

/** A logger whose lines can be forced out. */
export interface RealLogger extends Logger {
  /** Writes out what a full pipe held back, synchronously. Never throws. */
  flush(): void;
  /** Opens the log file anew after somebody has renamed it. */
  reopen(): void;
}

export interface RealLoggerOptions {
  /** Least severe level that is written. Default `info`. */
  readonly level?: LogLevel;
  /** File to append to, or a descriptor. Default 2, standard error. */
  readonly destination?: string | number;
  /** Fields of every line, e.g. the store's id. */
  readonly fields?: LogFields;
}

/** The file descriptor of standard error. */
const STDERR = 2;

class PinoLogger implements RealLogger {
  readonly #pino: pino.Logger;
  readonly #stream: LogFile;
  /** Not pino's bindings: it writes a name as often as it is given, and strict readers of JSON refuse such a line. */
  readonly #fields: LogFields;

  constructor(logger: pino.Logger, stream: LogFile, fields: LogFields) {
    this.#pino = logger;
    this.#stream = stream;
    this.#fields = fields;
  }

  get debugEnabled(): boolean {
    return this.#pino.isLevelEnabled('debug');
  }

  debug(fields: LogFields, message: string): void {
    this.#write('debug', fields, message);
  }

  info(fields: LogFields, message: string): void {
    this.#write('info', fields, message);
  }

  warn(fields: LogFields, message: string): void {
    this.#write('warn', fields, message);
  }

  error(fields: LogFields, message: string): void {
    this.#write('error', fields, message);
  }

  child(fields: LogFields): RealLogger {
    return new PinoLogger(this.#pino, this.#stream, { ...this.#fields, ...fields });
  }

  flush(): void {
    this.#stream.flushSync();
  }

  reopen(): void {
    this.#stream.reopen();
  }

  #write(level: 'debug' | 'info' | 'warn' | 'error', fields: LogFields, message: string): void {
    if (this.#pino.isLevelEnabled(level)) {
      this.#pino[level]({ ...this.#fields, ...fields }, message);
    }
  }
}

/** A logger on pino. @throws if the destination cannot be opened for appending. */
export function createPinoLogger(options: RealLoggerOptions = {}): RealLogger {
  const stream = new LogFile(options.destination ?? STDERR);
  const logger = pino(
    {
      level: options.level ?? 'info',
      base: {},
      timestamp: pino.stdTimeFunctions.isoTime,
      messageKey: 'message',
      errorKey: 'error',
      serializers: { error: stdSerializers.err, cause: stdSerializers.err },
      formatters: { level: (label) => ({ level: label }) },
    },
    stream,
  );
  return new PinoLogger(logger, stream, options.fields ?? {});
}
