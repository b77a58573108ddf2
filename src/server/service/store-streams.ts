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

  constructor(options: CallRunnerOptions, calls: CallRunner) {
    this.#options = options;
    this.#scans = new DataScans(options, calls);
    this.#reads = new ReadStreams(calls);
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
