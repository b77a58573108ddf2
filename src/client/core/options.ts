/** The options of `connect` and of single calls: validation, defaults, and suggestions for misspelled option names. */
import { distance as editDistance } from 'fastest-levenshtein';
import { withoutCredentials } from '../../base/credentials.ts';
import type { Logger } from '../../env/log.ts';
import { argumentText } from './argument-text.ts';
import {
  CONNECT_TIMEOUT_MS_DEFAULT,
  IN_FLIGHT_PER_STORE_DEFAULT,
  NAME_DEFAULT,
  QUEUE_MAX_DEFAULT,
  REGION_CACHE_MAX_DEFAULT,
  TIMEOUT_MS_DEFAULT,
  TIMEOUT_MS_MAX,
} from './defaults.ts';
import { InvalidArgumentError } from './errors.ts';
import type { TraceHook } from './trace.ts';
import type { SpanTracer } from '../telemetry/spans.ts';
import { type MaintenanceHook, type MaintenancePolicy, POLICY_OPTIONS, requirePolicy } from './maintenance-policy.ts';

/** The certificates for a cluster that uses TLS. Each field is either the path of a PEM file or the content of one, as text or bytes. */
export interface TlsOptions {
  /** The certificates of the CAs that sign the cluster's certificates. */
  readonly ca: string | Uint8Array;
  /** The certificate of this client. Braid servers require one. Omit both `cert` and `key` for other servers that do not. */
  readonly cert?: string | Uint8Array | undefined;
  /** The private key of `cert`. */
  readonly key?: string | Uint8Array | undefined;
}

export interface ConnectOptions extends MaintenancePolicy {
  /**
   * One or more PD endpoints of the same cluster, as `host:port`. The form `https://host:port` requires `tls`. Default: the variable
   * `BRAID_PD`, or else `127.0.0.1:2379`. Without `pd`, `tls` defaults to `BRAID_TLS_CA`, `BRAID_TLS_CERT` and `BRAID_TLS_KEY`.
   */
  readonly pd?: readonly string[] | string | undefined;
  /** The TLS certificates. Files are reloaded when they change, so a renewed certificate needs no restart. Default: no encryption. */
  readonly tls?: TlsOptions | undefined;
  /** The name of this client, which is shown in the servers' logs. */
  readonly name?: string | undefined;
  /** The `zone` label of the stores near this client, which reads with `read: 'nearest'` prefer. Default: they choose by round trips. */
  readonly zone?: string | undefined;
  /** The timeout of every call, in ms. Default: 5000. */
  readonly timeoutMs?: number | undefined;
  /** The timeout of `connect` itself, in ms. Default: 5000. */
  readonly connectTimeoutMs?: number | undefined;
  /** If true, `connect` returns without contacting the cluster, and the first call connects instead. */
  readonly lazy?: boolean | undefined;
  /**
   * If true, `connect` rejects as soon as no endpoint accepts a connection. By default it retries until `connectTimeoutMs` has
   * passed, which suits applications that start together with their cluster.
   */
  readonly failFast?: boolean | undefined;
  /** The maximum number of unanswered calls. Further calls fail with `QueueFullError`. Default: 65536. */
  readonly queueMax?: number | undefined;
  /** The maximum number of unanswered commands per store. Further commands wait in the client. Default: 4096. */
  readonly maxInFlightPerStore?: number | undefined;
  /** The maximum number of regions in the client's routing cache. Default: 100000. */
  readonly regionCacheMax?: number | undefined;
  /** The logger to which the SDK reports reconnects and route changes. Default: no logging. */
  readonly log?: Logger | undefined;
  /** A hook that receives an event for each RPC, each retry and each change of the PD leader. Default: none. */
  readonly onTrace?: TraceHook | undefined;
  /**
   * A hook that is called once per second for each region that refuses calls because of its maintenance state, so that the
   * application can shed load. Default: none.
   */
  readonly onMaintenance?: MaintenanceHook | undefined;
  /** The tracer that creates OpenTelemetry spans: `trace.getTracer('braidkv')` from `@opentelemetry/api`. Default: no spans. */
  readonly tracer?: SpanTracer | undefined;
}

export interface CallOptions {
  /** The timeout of this call, in ms. */
  readonly timeoutMs?: number | undefined;
  /** A signal that cancels the call immediately when it aborts. A write that was already sent then has an unknown outcome. */
  readonly signal?: AbortSignal | undefined;
}

export const CALL_OPTIONS = ['timeoutMs', 'signal'] as const;

export interface ResolvedOptions {
  readonly pd: readonly string[];
  readonly name: string;
  readonly zone: string | undefined;
  readonly timeoutMs: number;
  readonly hasDefaultTimeout: boolean;
  readonly connectTimeoutMs: number;
  readonly lazy: boolean;
  readonly failFast: boolean;
  readonly queueMax: number;
  readonly maxInFlightPerStore: number;
  readonly regionCacheMax: number;
  readonly log: Logger | undefined;
  readonly onTrace: TraceHook | undefined;
  readonly onMaintenance: MaintenanceHook | undefined;
  readonly policy: MaintenancePolicy;
}

export const CONNECT_OPTION_NAMES: readonly (keyof ConnectOptions)[] = [
  'pd',
  'tls',
  'name',
  'zone',
  'timeoutMs',
  'connectTimeoutMs',
  'lazy',
  'failFast',
  'queueMax',
  'maxInFlightPerStore',
  'regionCacheMax',
  'log',
  'onTrace',
  'tracer',
  'onMaintenance',
  ...POLICY_OPTIONS,
];

export function resolveOptions(options: ConnectOptions): ResolvedOptions {
  if (options === undefined) {
    throw new InvalidArgumentError('connect needs options', {
      hint: "for example connect({ pd: ['127.0.0.1:2379'] })",
    });
  }
  requireKnownOptions('connect', options, CONNECT_OPTION_NAMES);
  if (options.tracer !== undefined && typeof options.tracer?.startActiveSpan !== 'function') {
    throw new InvalidArgumentError('the option tracer must be an OpenTelemetry tracer', {
      hint: "for example tracer: trace.getTracer('braidkv'), with trace from @opentelemetry/api",
    });
  }
  if (options.zone !== undefined && (typeof options.zone !== 'string' || options.zone === '')) {
    throw new InvalidArgumentError(
      `the option zone must be the zone label of some stores, got ${argumentText(options.zone)}`,
    );
  }
  return {
    zone: options.zone,
    pd: endpoints(options.pd, requireTlsOptions(options.tls) !== undefined),
    name: options.name ?? NAME_DEFAULT,
    timeoutMs: requireTimeoutMs(options.timeoutMs, 'timeoutMs') ?? TIMEOUT_MS_DEFAULT,
    hasDefaultTimeout: options.timeoutMs === undefined,
    connectTimeoutMs: requireTimeoutMs(options.connectTimeoutMs, 'connectTimeoutMs') ?? CONNECT_TIMEOUT_MS_DEFAULT,
    lazy: options.lazy ?? false,
    failFast: options.failFast ?? false,
    queueMax: requireCount(options.queueMax, 'queueMax') ?? QUEUE_MAX_DEFAULT,
    maxInFlightPerStore:
      requireCount(options.maxInFlightPerStore, 'maxInFlightPerStore') ?? IN_FLIGHT_PER_STORE_DEFAULT,
    regionCacheMax: requireCount(options.regionCacheMax, 'regionCacheMax') ?? REGION_CACHE_MAX_DEFAULT,
    log: options.log,
    onTrace: requireHook(options.onTrace, 'onTrace'),
    onMaintenance: requireHook(options.onMaintenance, 'onMaintenance'),
    policy: requirePolicy(options),
  };
}

/** Returns the `host:port` of an endpoint that may be written with a scheme. Throws if the text is not an address. */
export function parseEndpoint(text: string): string {
  const match = /^(?:https?:\/\/)?([^/\s@]+:(\d{1,5}))\/?$/.exec(text.trim());
  if (match === null || Number(match[2]) > 65_535) {
    throw new InvalidArgumentError(`${JSON.stringify(withoutCredentials(text))} is not an endpoint`, {
      hint: 'write PD endpoints as host:port, for example 127.0.0.1:2379',
    });
  }
  return match[1] as string;
}

function requireHook<Hook>(hook: Hook, name: string): Hook {
  if (hook !== undefined && typeof hook !== 'function') {
    throw new InvalidArgumentError(`the option ${name} must be a function`, {
      hint: `for example ${name}: (event) => console.error(event)`,
    });
  }
  return hook;
}

const TLS_OPTION_NAMES: readonly (keyof TlsOptions)[] = ['ca', 'cert', 'key'];

/** Validates only the shape of the options. The content of the files is checked when the connection is made. */
export function requireTlsOptions(tls: TlsOptions | undefined): TlsOptions | undefined {
  if (tls === undefined) {
    return undefined;
  }
  requireKnownOptions('connect in tls', tls, TLS_OPTION_NAMES);
  if (tls.ca === undefined) {
    throw new InvalidArgumentError('the option tls lacks ca, the CA certificate of the cluster', {
      hint: "for example connect({ pd, tls: { ca: 'ca.pem', cert: 'client.pem', key: 'client-key.pem' } })",
    });
  }
  for (const name of TLS_OPTION_NAMES) {
    const value: unknown = tls[name];
    if (value !== undefined && !(typeof value === 'string' && value !== '') && !(value instanceof Uint8Array)) {
      throw new InvalidArgumentError(`tls.${name} must be a path or bytes`, {
        hint: 'name a PEM file, or give its content as a Uint8Array',
      });
    }
  }
  return tls;
}

/** Rejects `https://` without certificates and `http://` with them, because the connection would not match the scheme. */
export function requireScheme(endpoint: string, hasTls: boolean): void {
  const scheme = /^https?(?=:\/\/)/.exec(endpoint.trim())?.[0];
  if (scheme === 'https' && !hasTls) {
    throw new InvalidArgumentError(`${endpoint} requires TLS, but no certificates were given`, {
      hint: 'give the option tls, or write host:port',
    });
  }
  if (scheme === 'http' && hasTls) {
    throw new InvalidArgumentError(`${endpoint} is a plain-text endpoint, but certificates were given`, {
      hint: 'write https:// or host:port, or omit the certificates',
    });
  }
}

function endpoints(pd: unknown, hasTls: boolean): readonly string[] {
  const list = typeof pd === 'string' ? pd.split(',') : pd;
  if (!Array.isArray(list) || list.length === 0) {
    throw new InvalidArgumentError('the option pd must list at least one PD endpoint', {
      hint: "for example connect({ pd: ['127.0.0.1:2379'] })",
    });
  }
  for (const entry of list) {
    requireScheme(String(entry), hasTls);
  }
  return [...new Set(list.map((entry) => parseEndpoint(String(entry))))];
}

/** Rejects an unknown option name and suggests the closest valid one. `options` may be undefined. */
export function requireKnownOptions(call: string, options: object | undefined, known: readonly string[]): void {
  if (options === undefined) {
    return;
  }
  if (options === null || typeof options !== 'object') {
    throw new InvalidArgumentError(`the options of ${call} must be an object`);
  }
  for (const name of Object.keys(options)) {
    if (!known.includes(name)) {
      const closest = closestName(name, known);
      throw new InvalidArgumentError(`${call} has no option ${JSON.stringify(name)}`, {
        hint: closest === undefined ? `valid options: ${known.join(', ')}` : `did you mean ${closest}?`,
        details: { option: name, ...(closest === undefined ? {} : { closest }) },
      });
    }
  }
}

/** Requires a positive number of milliseconds within the platform's timer range. Undefined is returned unchanged. */
export function requireTimeoutMs(value: number | undefined, name: string): number | undefined {
  if (value !== undefined && !(typeof value === 'number' && value > 0 && value <= TIMEOUT_MS_MAX)) {
    throw new InvalidArgumentError(
      `${name} must be a number of milliseconds from 1 to ${TIMEOUT_MS_MAX}, got ${argumentText(value)}`,
    );
  }
  return value;
}

/** Requires a positive integer. Undefined is returned unchanged. */
export function requireCount(
  value: number | undefined,
  name: string,
  max: number = Number.MAX_SAFE_INTEGER,
): number | undefined {
  if (value !== undefined && !(Number.isSafeInteger(value) && value >= 1 && value <= max)) {
    throw new InvalidArgumentError(`${name} must be an integer from 1 to ${max}, got ${argumentText(value)}`);
  }
  return value;
}

/** Returns the known name with the smallest edit distance from `word`, or undefined if even that name is too different. */
export function closestName(word: string, known: readonly string[]): string | undefined {
  const distanceTo = (name: string): number => editDistance(word.toLowerCase(), name.toLowerCase());
  const [best] = known.toSorted((a, b) => distanceTo(a) - distanceTo(b));
  return best !== undefined && distanceTo(best) <= Math.max(2, Math.floor(Math.max(word.length, best.length) / 2))
    ? best
    : undefined;
}
