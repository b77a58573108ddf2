/** Names the replica in every line. A child of the store's logger would do the same, at six times the memory. */
import type { LogFields, Logger } from '../env/log.ts';

export class ReplicaLog implements Logger {
  readonly #log: Logger;
  readonly #region: number;
  readonly #peer: number;

  constructor(log: Logger, region: number, peer: number) {
    this.#log = log;
    this.#region = region;
    this.#peer = peer;
  }

  get debugEnabled(): boolean {
    return this.#log.debugEnabled;
  }

  debug(fields: LogFields, message: string): void {
    this.#log.debug(this.#named(fields), message);
  }

  info(fields: LogFields, message: string): void {
    this.#log.info(this.#named(fields), message);
  }

  warn(fields: LogFields, message: string): void {
    this.#log.warn(this.#named(fields), message);
  }

  error(fields: LogFields, message: string): void {
    this.#log.error(this.#named(fields), message);
  }

  child(fields: LogFields): Logger {
    return this.#log.child(this.#named(fields));
  }

  #named(fields: LogFields): LogFields {
    return { region: this.#region, peer: this.#peer, ...fields };
  }
}
