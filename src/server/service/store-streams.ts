/** The streams of scans and of change reads. Unlike the batch stream, they end when the database closes. */
import type { ServiceBuilder } from '../../rpc/service-builder.ts';
import { changesMethods } from '../../rpc/services/changes.ts';
import { dataMethods } from '../../rpc/services/data.ts';
import type { CallRunner, CallRunnerOptions } from './call-runner.ts';
import { DataScans } from './data-scan.ts';
import { ReadStreams } from './read-streams.ts';

export class StoreStreams {
  readonly #options: CallRunnerOptions;
  readonly #scans: DataScans;
  readonly #reads: ReadStreams;

  /** @param unreadBytesMax the bytes of the pages of changes that one client may leave unread */
  constructor(options: CallRunnerOptions, calls: CallRunner, unreadBytesMax: number) {
    this.#options = options;
    this.#scans = new DataScans(options);
    this.#reads = new ReadStreams(
      (request, timeoutMs, respond, { role, caller }) =>
        calls.run('ChangesRead', request, { nowMs: options.clock.monoMs(), timeoutMs, role, caller }, respond),
      unreadBytesMax,
    );
  }

  get scanCount(): number {
    return this.#scans.running;
  }

  addTo(builder: ServiceBuilder): void {
    const { clock, metrics } = this.#options;
    builder.stream(changesMethods.readMany, (stream, call) => this.#reads.serve(stream, call));
    builder.stream(dataMethods.scan, (stream, call) => {
      const startMs = clock.monoMs();
      this.#scans.serve(stream, call, (isFailed) => metrics.done('data_scan', clock.monoMs() - startMs, isFailed));
    });
  }

  /** Without this, a stopping store would wait for its streams. */
  end(): void {
    this.#scans.stop();
    this.#reads.end();
  }
}
