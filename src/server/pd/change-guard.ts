/**
 * Holds changes back until a member knows the present users and revocations. It cannot tell whether its directory is an older copy, in
 * which a revoked administrator is still valid. The stores can, so the member waits for their tables once after each start.
 */
import type { StoreId } from '../../base/ids.ts';
import { type Clock, sleep } from '../../env/clock.ts';
import { RpcError, RpcStatus, type ServerCall, type ServiceTable, type UnaryHandler } from '../../env/net.ts';
import type { PdNode } from '../../pd/pd-node.ts';
import { roleNeededFor } from '../../rpc/roles.ts';
import { groupMethods } from '../../rpc/services/group.ts';
import { pdMethods } from '../../rpc/services/pd.ts';
import { placementMethods } from '../../rpc/services/placement.ts';
import { taskGroupMethods } from '../../rpc/services/task-groups.ts';
import { type EnforcedGate, watchCaller } from './waiting-call.ts';

/** A running store reports every second. Those that have not done so this long after another one count as down. */
const STRAGGLERS_MS = 2_500;
const WAIT_MS_MAX = 10_000;
/** The refusal must arrive before the caller's deadline. */
const REPLY_MS = 300;
const POLL_MS = 50;

const NO_STORE_HAS_REPORTED =
  'PD accepts no change until the stores have reported their users and revocations: start a store, or if none is left, restart PD with --set pd.wait-for-stores=false';

/** Servers and running tasks need these calls to stay alive, so they never wait. */
const EXEMPT: ReadonlySet<string> = new Set(
  [
    ...Object.values(placementMethods),
    ...Object.values(groupMethods).filter((method) => method !== groupMethods.join),
    pdMethods.allocID,
    pdMethods.bootstrap,
    pdMethods.putStore,
    pdMethods.storeHeartbeat,
    pdMethods.askSplit,
    pdMethods.askBatchSplit,
    pdMethods.reportSplit,
    pdMethods.reportBatchSplit,
    taskGroupMethods.heartbeat,
  ].map(({ path }) => path),
);

export interface ChangeGuardOptions {
  readonly clock: Clock;
  readonly gate: EnforcedGate;
  /** Returns undefined unless this member leads. */
  readonly node: () => Pick<PdNode, 'log'> | undefined;
  readonly waitsForStores: boolean;
}

export class ChangeGuard {
  readonly #options: ChangeGuardOptions;
  /** The stores whose tables were found equal to that of PD. */
  readonly #matched = new Set<StoreId>();
  #lastNewsMs = 0;
  #isCurrent: boolean;

  constructor(options: ChangeGuardOptions) {
    this.#options = options;
    this.#isCurrent = !options.waitsForStores;
  }

  noteReport(storeId: StoreId, isEqual: boolean): void {
    // A new store has got its table from PD.
    if (!this.#matched.has(storeId) && this.#options.node()?.log.state.stores.has(storeId) === true) {
      this.#lastNewsMs = this.#options.clock.monoMs();
      if (isEqual) {
        this.#matched.add(storeId);
      }
    }
    this.#mayChange();
  }

  /** Returns the table with a guard before each call that changes something. */
  guard(table: ServiceTable): ServiceTable {
    const guarded = [...table.unary].map(([path, handler]): [string, UnaryHandler] => [
      path,
      roleNeededFor(path) === 'read' || EXEMPT.has(path)
        ? handler
        : (request, call) => this.#admit(call).then(() => handler(request, call)),
    ]);
    return { ...table, unary: new Map(guarded) };
  }

  async #admit(call: ServerCall): Promise<void> {
    const { clock, gate } = this.#options;
    const untilMs = clock.monoMs() + Math.min(WAIT_MS_MAX, (call.timeoutMs ?? Infinity) - REPLY_MS);
    const requireCaller = watchCaller(clock, gate, call);
    while (!this.#mayChange()) {
      if (clock.monoMs() >= untilMs) {
        // Clients know by the words "is not served" that nothing was done, and try again until their deadline.
        throw new RpcError(RpcStatus.UNAVAILABLE, `the call is not served yet. ${NO_STORE_HAS_REPORTED}`);
      }
      await sleep(clock, POLL_MS, 'pd-wait-for-stores');
      requireCaller();
    }
  }

  #mayChange(): boolean {
    const { clock, node } = this.#options;
    const state = node()?.log.state;
    if (this.#isCurrent || state === undefined) {
      // A member that does not lead refuses the call itself.
      return true;
    }
    const stores = [...state.stores.values()].filter(
      ({ store, physicallyDestroyed }) => store.state !== 'tombstone' && !physicallyDestroyed,
    );
    this.#isCurrent =
      stores.every(({ store }) => this.#matched.has(store.id)) ||
      (this.#matched.size > 0 && clock.monoMs() - this.#lastNewsMs >= STRAGGLERS_MS);
    return this.#isCurrent;
  }
}
