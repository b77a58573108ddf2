/** Structured logging seam. Fields first, then one short constant sentence. Never log values of user keys. */

/** Every line has a level, a time and a message of its own. */
export type LogFields = Readonly<Record<string, unknown> & Partial<Record<'level' | 'time' | 'message', never>>>;

export interface Logger {
  debug(fields: LogFields, message: string): void;
  info(fields: LogFields, message: string): void;
  warn(fields: LogFields, message: string): void;
  error(fields: LogFields, message: string): void;
  /** A logger that adds `fields` to every line. */
  child(fields: LogFields): Logger;
  /** Whether debug lines are written; guard costly field building with it. */
  readonly debugEnabled: boolean;
}

export const SILENT_LOGGER: Logger = {
  debug: () => {},
  info: () => {},
  warn: () => {},
  error: () => {},
  child: () => SILENT_LOGGER,
  debugEnabled: false,
};

export const LOG_LEVELS = ['debug', 'info', 'warn', 'error', 'silent'] as const;
export type LogLevel = (typeof LOG_LEVELS)[number];
