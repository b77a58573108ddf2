/**
 * What a running command works with: its options, the printer, and connections opened on first use. Closes what it
 * opened, whatever way the command ends.
 */
import type { AdminClient } from '../client/admin/admin.ts';
import { ACTOR_CHARS_MAX } from '../client/core/defaults.ts';
import type { Braid } from '../client/kv/kv.ts';
import type { ConnectOptions } from '../client/core/options.ts';
import type * as Real from '../client/real.ts';
import type { TraceHook } from '../client/core/trace.ts';
import { CommandTrace } from './command-trace.ts';
import type { CommonOptions } from './common-options.ts';
import { type FlagSource, type Target, type TlsFiles, targetOf } from './contexts.ts';
import type { CliIo } from './io.ts';
import { Printer } from './output/printer.ts';

/** Where the values of these flags come from. */
export interface OptionSources {
  readonly timeout: FlagSource;
  readonly pd: FlagSource;
  readonly context: FlagSource;
}

/** How a session reaches a cluster; tests put their own in. */
export interface Connector {
  data(options: ConnectorOptions): Promise<Braid>;
  admin(options: ConnectorOptions): Promise<AdminClient>;
}

export interface ConnectorOptions {
  readonly pd: readonly string[];
  /** Undefined speaks plain text. */
  readonly tls: TlsFiles | undefined;
  readonly timeoutMs: number;
  /** Whether to try until then although nobody takes the connection. */
  readonly waits: boolean;
  /** Told what the client does; undefined unless somebody wants to know. */
  readonly onTrace: TraceHook | undefined;
  readonly zone?: string | undefined;
}

const CLIENT_NAME = 'braid-cli';

const connectOptions = (options: ConnectorOptions): ConnectOptions => ({
  pd: options.pd,
  tls: options.tls,
  name: CLIENT_NAME,
  zone: options.zone,
  timeoutMs: options.timeoutMs,
  connectTimeoutMs: options.timeoutMs,
  failFast: !options.waits,
  onTrace: options.onTrace,
});

/** Who makes a change, for the audit log: what people say, else who is logged in. */
const actorOf = ({ BRAID_ACTOR, USER, LOGNAME, USERNAME }: CliIo['env']): string =>
  BRAID_ACTOR || (USER || LOGNAME || USERNAME || CLIENT_NAME).substring(0, ACTOR_CHARS_MAX);

/** The client and its connections are loaded by commands that ask a cluster. */
const real = (): Promise<typeof Real> => import('../client/real.ts');

export const REAL_CONNECTOR: Connector = {
  data: async (options) => (await real()).connect(connectOptions(options)),
  admin: async (options) => (await real()).connectAdmin(connectOptions(options)),
};

export class Session implements AsyncDisposable {
  readonly io: CliIo;
  readonly options: CommonOptions;
  readonly printer: Printer;
  /** Whether the user named a deadline; without one, long work may take as long as it takes. */
  readonly isTimeoutGiven: boolean;
  /** What `--verbose` and `--debug` say; undefined without them. */
  readonly trace: CommandTrace | undefined;
  /** A command of several steps sets this after its first change, so that a later failure does not claim that nothing changed. */
  hasChanged = false;
  readonly #sources: OptionSources;
  readonly #connector: Connector;
  readonly #startMs = performance.now();
  #timeoutStartMs = this.#startMs;
  #db: Braid | undefined;
  #admin: AdminClient | undefined;

  constructor(io: CliIo, options: CommonOptions, sources: OptionSources, connector: Connector) {
    this.io = io;
    this.options = options;
    this.isTimeoutGiven = sources.timeout !== 'default';
    this.#sources = sources;
    this.#connector = connector;
    this.trace =
      options.verbose || options.debug
        ? new CommandTrace(io, { isDebug: options.debug, elapsedMs: () => this.elapsedMs })
        : undefined;
    this.printer = new Printer(io, options);
  }

  get signal(): AbortSignal {
    return this.io.signal;
  }

  /** What is left of `--timeout`, at least 1 ms. */
  get leftMs(): number {
    return Math.max(1, this.options.timeout - (performance.now() - this.#timeoutStartMs));
  }

  /** Makes `--timeout` count from now. */
  restartTimeout(): void {
    this.#timeoutStartMs = performance.now();
  }

  /** Time since the command began. */
  get elapsedMs(): number {
    return performance.now() - this.#startMs;
  }

  /** The data interface; its calls share the command's deadline and end at Ctrl-C. */
  async db(zone?: string): Promise<Braid> {
    this.#db ??= await this.#connector.data({ ...(await this.#connectorOptions()), zone });
    return this.#db.with({ timeoutMs: this.leftMs, signal: this.signal });
  }

  /** Changes made through it carry who makes them, and the command's `--reason`, if it has one. */
  async admin(): Promise<AdminClient> {
    this.#admin ??= await this.#connector.admin(await this.#connectorOptions());
    const { reason } = this.options;
    const admin = this.#admin.withActor(actorOf(this.io.env));
    return reason === undefined || reason === '' ? admin : admin.withReason(reason);
  }

  /** Deadline and interruption for one call of {@link admin}. */
  limits(): { readonly timeoutMs: number; readonly signal: AbortSignal } {
    return { timeoutMs: this.leftMs, signal: this.signal };
  }

  /** Returns a signal that aborts at Ctrl-C, and after `--timeout` if the user has given one. */
  watchSignal(): AbortSignal {
    const end = new AbortController();
    if (this.isTimeoutGiven) {
      setTimeout(() => end.abort(), this.leftMs).unref();
    }
    return AbortSignal.any([this.signal, end.signal]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#db?.close({ drainMs: 0 });
    await this.#admin?.close();
  }

  /** The cluster the command talks to, and what named it. @throws UsageError, InputFileError */
  target(): Promise<Target> {
    const { pd, context, tlsCa, tlsCert, tlsKey } = this.options;
    const { pd: pdSource, context: contextSource } = this.#sources;
    const tls = { ca: tlsCa, cert: tlsCert, key: tlsKey };
    return targetOf({ pd, pdSource, context, contextSource, tls }, this.io.env);
  }

  async #connectorOptions(): Promise<ConnectorOptions> {
    const { pd, tls, from } = await this.target();
    this.trace?.say(
      `connecting to ${pd.join(', ')} (${from}), ${tls === undefined ? 'not encrypted' : `TLS with the CA ${tls.ca}`}`,
    );
    return { pd, tls, timeoutMs: this.leftMs, waits: this.isTimeoutGiven, onTrace: this.trace?.hook };
  }
}
