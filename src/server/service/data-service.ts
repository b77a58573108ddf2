/** braid.data.v1.Data of a store. */
import { FULL_RANGE } from '../../base/key-range.ts';
import type { ServiceBuilder } from '../../rpc/service-builder.ts';
import { dataMethods } from '../../rpc/services/data.ts';
import { DataKv } from './data-kv.ts';
import { DataScans } from './data-scan.ts';
import { addMeasuredCall } from './measured-call.ts';
import type { Redirector } from './redirector.ts';
import type { KvOptions } from './wire-access.ts';
import type { RequestMetrics } from './request-metrics.ts';

export interface DataServiceOptions extends KvOptions {
  readonly redirector: Redirector;
  readonly metrics: RequestMetrics;
}

export class DataService {
  readonly #options: DataServiceOptions;
  readonly kv: DataKv;
  readonly #scans: DataScans;

  constructor(options: DataServiceOptions) {
    this.#options = options;
    this.kv = new DataKv(options, options.redirector);
    this.#scans = new DataScans(options);
  }

  get scanCount(): number {
    return this.#scans.running;
  }

  addTo(builder: ServiceBuilder): void {
    const { clock, metrics } = this.#options;
    const options = { builder, clock, metrics };
    addMeasuredCall(options, dataMethods.get, 'data_get', (request, call, respond) =>
      this.kv.get(request, call, respond),
    );
    addMeasuredCall(options, dataMethods.write, 'data_write', (request, call, respond) =>
      this.kv.write(request, call, respond),
    );
    addMeasuredCall(options, dataMethods.adjust, 'data_write', (request, call, respond) =>
      this.kv.adjust(request, call, respond),
    );
    addMeasuredCall(options, dataMethods.deleteRange, 'data_write', (request, call, respond) =>
      this.kv.deleteRange(request, call, respond),
    );
    builder.unary(dataMethods.versions, ({ storeId, regionIds }) => {
      const { identity, backend } = this.#options;
      const regions = storeId === identity.storeId ? (backend.regionsIn?.(FULL_RANGE) ?? []) : [];
      const versions = new Map<number, number>([...regions].map(({ id, epoch }) => [id, epoch.version]));
      return { versions: regionIds.map((id) => versions.get(id) ?? 0) };
    });
    builder.stream(dataMethods.scan, (stream, call) => {
      const startMs = clock.monoMs();
      this.#scans.serve(stream, call, (isFailed) => metrics.done('data_scan', clock.monoMs() - startMs, isFailed));
    });
  }

  /** Breaks scans off; without this a stopping store would wait for them. */
  endScans(): void {
    this.#scans.stop();
  }
}
