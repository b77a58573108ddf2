/** What faults and workloads of a run act on. */
import type { AdminClient } from '../../src/client/admin/admin.ts';
import type { Braid } from '../../src/client/kv/kv.ts';
import type { Clock } from '../../src/env/clock.ts';
import type { Cluster } from '../cluster/cluster.ts';
import type { Layout } from '../cluster/layout.ts';
import type { Service } from '../cluster/service.ts';
import type { Plan } from './plan.ts';
import type { Recorder } from './record.ts';

export interface Stage {
  readonly plan: Plan;
  readonly record: Recorder;
  readonly cluster: Cluster;
  readonly layout: Layout;
  /** No fault of the network touches it. */
  readonly admin: AdminClient;
  /** Processes that read changes; their workloads put them here. */
  readonly consumers: Service[];
  /** While victims are wanted, workloads with transactions let clients die during commits, and count them. */
  readonly victims: { areWanted: boolean; killed: number };
  /** A client of its own, on the links of the clients. It sends a message only if `maySend` allows it. */
  readonly connect: (timeoutMs: number, maySend?: () => boolean, clock?: Clock) => Promise<Braid>;
  /** Ends the run at once. */
  readonly fail: (error: unknown) => void;
  readonly say: (line: string) => void;
}
