/**
 * grpc.health.v1.Health of a port: clients do not come back to a store after a broken connection before it says SERVING.
 * The empty name asks for the whole process; the services of the port have no other state than that.
 */
import { RpcError, RpcStatus, type ServiceTable } from '../../env/net.ts';
import { HealthCheckResponse_ServingStatus as Status } from '../../gen/grpc/health/v1/health.ts';
import type { HealthCheckResponse } from '../../gen/grpc/health/v1/health.ts';
import type { HealthCheckRequest } from '../../gen/grpc/health/v1/health.ts';
import type { TypedStream } from '../../rpc/call.ts';
import type { ServiceBuilder } from '../../rpc/service-builder.ts';
import { healthMethods } from '../../rpc/services/health.ts';

type Watcher = TypedStream<HealthCheckResponse, HealthCheckRequest>;

export class HealthService {
  /** With the service each asked for. */
  readonly #watchers = new Map<Watcher, string>();
  #services: ReadonlySet<string> = new Set(['']);
  #isServing = false;

  get isServing(): boolean {
    return this.#isServing;
  }

  /** Changes the answer and tells everyone who watches. */
  set isServing(isServing: boolean) {
    if (isServing !== this.#isServing) {
      this.#isServing = isServing;
      this.#tell();
    }
  }

  /** The services of this table are known from now on, such as `tikvpb.Tikv`. */
  announce({ unary, stream }: ServiceTable): void {
    const names = [...unary.keys(), ...stream.keys()].map((path) => path.split('/')[1] ?? '');
    this.#services = new Set(['', ...names]);
    this.#tell();
  }

  /** @param writeToken returns the write token of a store */
  addTo(builder: ServiceBuilder, writeToken?: () => number): void {
    builder.unary(healthMethods.check, ({ service }) => {
      const status = this.#statusOf(service);
      if (status === Status.SERVICE_UNKNOWN) {
        throw new RpcError(RpcStatus.NOT_FOUND, `unknown service ${service}; an empty name asks for the whole process`);
      }
      return { status, writeToken: writeToken?.() };
    });
    builder.stream(healthMethods.watch, (stream) => {
      stream.onMessage = ({ service }) => {
        this.#watchers.set(stream, service);
        stream.send({ status: this.#statusOf(service) });
      };
      stream.onEnd = () => this.#watchers.delete(stream);
    });
  }

  /** Ends every watch, so that the listener can close. */
  endWatches(): void {
    for (const watcher of this.#watchers.keys()) {
      watcher.end();
    }
    this.#watchers.clear();
  }

  #tell(): void {
    for (const [watcher, service] of this.#watchers) {
      const status = this.#statusOf(service);
      if (status !== Status.SERVICE_UNKNOWN) {
        watcher.send({ status });
      }
    }
  }

  #statusOf(service: string): Status {
    if (!this.#services.has(service)) {
      return Status.SERVICE_UNKNOWN;
    }
    return this.#isServing ? Status.SERVING : Status.NOT_SERVING;
  }
}
