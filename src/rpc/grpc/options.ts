/** Settings of the gRPC transport, and what they become in grpc-js. */
import { KIB, MIB } from '../../base/units.ts';
import type { TlsCredentials } from './tls-credentials.ts';

/** The wait between attempts to reconnect is short, so that a restarted store is reachable at once. */
const RECONNECT_MS_MIN = 50;
const RECONNECT_MS_MAX = 1_000;

export interface GrpcNetOptions {
  /** Silence after which the other end of a connection with running calls is asked whether it is there. */
  readonly keepaliveTimeMs?: number;
  /** How long its answer may take before the connection counts as broken; see liveness.ts. */
  readonly keepaliveTimeoutMs?: number;
  /** A stream with more unsent bytes than this answers `send` with false. */
  readonly sendBufferHighBytes?: number;
  /** Receive window of each stream and connection. */
  readonly receiveWindowBytes?: number;
  /** A listener refuses a larger message before it arrives, and stops unpacking a compressed one at this size. */
  readonly requestBytesMax?: number;
  /** Each listener refuses further clients while it has this many connections. Default: no limit. */
  readonly connectionsMax?: number;
  /** Told about each connection that is refused because of `connectionsMax`. */
  readonly onTooManyConnections?: (peer: string, why: string) => void;
  /** Asked before each new channel is opened. It returns the certificates to use from then on, if they were renewed. */
  readonly renewedTls?: () => TlsCredentials | undefined;
  /** A broken server stream that sends nothing for so long, although messages wait, is reset. */
  readonly cancelFlushMs?: number;
  /**
   * Certificates for everything this network dials and serves; callers of its listeners must have one of the same
   * authority. Default: plain text.
   */
  readonly tls?: TlsCredentials | undefined;
  /** Told about connections that were turned away because of TLS; `peer` is `host:port`. Default: nobody. */
  readonly onTlsRefused?: (peer: string, why: string) => void;
  /** Told when a stream that was to skip HTTP/2 goes over gRPC, which is slower. Default: nobody. */
  readonly onNotDirect?: (address: string) => void;
  /** Told about broken invariants in handlers, so that the owner can stop the process. Default: rethrown as uncaught. */
  readonly onInvariantError?: (error: unknown) => void;
}

export type ResolvedGrpcNetOptions = Required<GrpcNetOptions>;

export const GRPC_NET_DEFAULTS: ResolvedGrpcNetOptions = {
  keepaliveTimeMs: 10_000,
  keepaliveTimeoutMs: 5_000,
  sendBufferHighBytes: 512 * KIB,
  receiveWindowBytes: 4 * MIB,
  cancelFlushMs: 1_000,
  requestBytesMax: 256 * MIB,
  connectionsMax: Infinity,
  tls: undefined,
  onTlsRefused: () => undefined,
  onNotDirect: () => undefined,
  onTooManyConnections: () => undefined,
  renewedTls: () => undefined,
  onInvariantError: (error) => {
    setImmediate(() => {
      throw error;
    });
  },
};

/** Settings that both sides share. The size of replies is limited by the protocols above. */
const commonSettings = (options: ResolvedGrpcNetOptions): Record<string, number> => ({
  'grpc.max_receive_message_length': -1,
  'grpc.max_send_message_length': -1,
  'grpc.enable_channelz': 0,
  'grpc-node.flow_control_window': options.receiveWindowBytes,
});

export const channelSettings = (options: ResolvedGrpcNetOptions): Record<string, number> => ({
  ...commonSettings(options),
  'grpc.initial_reconnect_backoff_ms': RECONNECT_MS_MIN,
  'grpc.max_reconnect_backoff_ms': RECONNECT_MS_MAX,
  // A container comes back under its name with another address; by default names are looked up every 30 s at most.
  'grpc.dns_min_time_between_resolutions_ms': RECONNECT_MS_MAX,
  // The SDK and the raftstore decide about retries; a hidden one could repeat a write.
  'grpc.enable_retries': 0,
  // Every channel has its own connection, so that closing one breaks nobody else.
  'grpc.use_local_subchannel_pool': 1,
  'grpc.enable_http_proxy': 0,
  'grpc.service_config_disable_resolution': 1,
});

export const serverSettings = (options: ResolvedGrpcNetOptions): Record<string, number> => ({
  ...commonSettings(options),
  'grpc.max_receive_message_length': options.requestBytesMax,
});
