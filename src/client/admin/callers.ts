/** What a store reports about its callers. */

/** What one caller uses of a store. The rates cover about the last ten seconds. */
export interface CallerUsage {
  /** With TLS, the name in the certificate. Otherwise `PROGRAM@HOST:PID#ID` for the SDK, and `HOST:PORT` for other clients. */
  readonly name: string;
  /** The caller's part of the work that the store does for all callers, from 0 to 1. It is an estimate. */
  readonly workShare: number;
  readonly callsPerSecond: number;
  /** Calls that were told to try again, because the caller had used up its share. */
  readonly refusalsPerSecond: number;
  readonly receivedBytesPerSecond: number;
  readonly readBytesPerSecond: number;
  /** Calls whose replies have not been sent, including watches. */
  readonly openCalls: number;
  /** The open calls that wait for their turn or for memory. */
  readonly waitingCalls: number;
  readonly scanStreams: number;
  /** The memory of the caller's requests and unsent replies. */
  readonly memoryBytes: number;
}
