/** What the failover benchmark needs from a cluster. */
import type { Service } from '../../jepsen-lite/cluster/service.ts';
import type { Network } from '../../jepsen-lite/network/network.ts';

export type Role = 'store' | 'PD leader';

export interface System {
  readonly network: Network;
  readonly all: readonly Service[];
  /** The kinds of calls that the load makes. Each gets the number of the call, and has the client's default deadline. */
  readonly calls: Readonly<Record<string, (n: number) => Promise<unknown>>>;
  /** Waits until all machines have recovered, and returns the one whose failure the calls will notice. */
  nextVictim(role: Role): Promise<Service>;
  /** Adds regions that get no calls, until there are `count` in all. */
  growTo?(count: number): Promise<void>;
  /** Checks the data against the acknowledged calls, and describes the result. */
  verify?(): Promise<{ readonly isRight: boolean; readonly text: string }>;
  close(): Promise<void>;
}
