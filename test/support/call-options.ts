/** The options of a call runner for a store without transactions, change history and redirects. */
import type { Clock } from '../../src/env/clock.ts';
import type { Engine } from '../../src/env/engine.ts';
import type { ServerCall } from '../../src/env/net.ts';
import { Callers } from '../../src/server/callers/callers.ts';
import { type Arrival, Ticket } from '../../src/server/callers/ticket.ts';
import type { MeteredEngine } from '../../src/storage/metered-engine.ts';
import { ReadBatcher } from '../../src/storage/read-batcher.ts';
import { Metrics } from '../../src/server/metrics.ts';
import type { CallRunnerOptions } from '../../src/server/service/call-runner.ts';
import { RequestMetrics } from '../../src/server/service/request-metrics.ts';
import { stub } from './stubs.ts';

export const callOptions = (given: Partial<CallRunnerOptions>): CallRunnerOptions =>
  stub<CallRunnerOptions>({
    redirector: { serves: () => false },
    metrics: new RequestMetrics(new Metrics()),
    callers: new Callers(given.clock!),
    ...given,
  });

/** A request of a new client that arrives now. */
export const arrival = (
  { callers }: { callers: Callers },
  more: Partial<Arrival> = {},
  call: Partial<ServerCall> = {},
): Arrival => ({
  client: callers.connect({ peer: 'test', metadata: {}, timeoutMs: undefined, ...call }, { abort: () => {} }),
  nowMs: callers.clock.monoMs(),
  timeoutMs: undefined,
  bytes: 0,
  ...more,
});

/** The engine as a call sees it that has the store to itself. */
export function metered(engine: Engine, clock: Clock): MeteredEngine {
  const callers = new Callers(clock);
  return new Ticket(callers, new ReadBatcher(engine), arrival({ callers }), 0).engine;
}
