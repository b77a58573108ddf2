/** The options of a call runner for a store without transactions, change history and redirects. */
import { Metrics } from '../../src/server/metrics.ts';
import type { CallRunnerOptions } from '../../src/server/service/call-runner.ts';
import { RequestMetrics } from '../../src/server/service/request-metrics.ts';
import { stub } from './stubs.ts';

export const callOptions = (given: Partial<CallRunnerOptions>): CallRunnerOptions =>
  stub<CallRunnerOptions>({
    redirector: { serves: () => false },
    metrics: new RequestMetrics(new Metrics()),
    ...given,
  });
