/**
 * PD's second port, for TiKV's transactional clients. They encode every key that they send to PD and decode every region boundary,
 * while raw clients and the SDK do neither. On this port
 *
 * - keys in requests are decoded, and boundaries in replies are encoded (`key-format.ts`);
 * - the members are listed with their transaction ports, because clients move on to the addresses in that list;
 * - the safe point can be read through etcd's API (`etcd-calls.ts`).
 */
import { AppError } from '../../../base/app-error.ts';
import type { Env } from '../../../env/env.ts';
import { type Listener, RpcError, RpcStatus, type ServiceTable, type Gate } from '../../../env/net.ts';
import type { PdMember } from '../../../pd/pd-member.ts';
import type { PdNode } from '../../../pd/pd-node.ts';
import type { Member } from '../../../pd/replication/membership.ts';
import { ServiceBuilder } from '../../../rpc/service-builder.ts';
import { groupMethods } from '../../../rpc/services/group.ts';
import { pdMethods } from '../../../rpc/services/pd.ts';
import { HealthService } from '../../service/health-service.ts';
import { callOnce } from '../call-once.ts';
import { DEFAULT_PD_PORT, DEFAULT_TXN_PORT, type PdConfig, type TxnPortConfig } from '../config.ts';
import type { ChangeGuard } from '../change-guard.ts';
import { LeaderServiceBuilder, ServiceContext } from '../context.ts';
import { addDiscovery, type MembersView } from '../discovery-service.ts';
import { Front } from '../front.ts';
import type { EnforcedGate } from '../waiting-call.ts';
import { encodedKeys } from '../key-format.ts';
import { addMetaStorageService } from '../meta-storage-service.ts';
import { addClientCalls } from '../pd-service.ts';
import { addSafePointCalls } from '../safe-point-calls.ts';
import { addTimestampCalls } from '../tso-stream.ts';
import { addEtcdCalls, refuseEtcdCalls } from './etcd-calls.ts';
import { addGcStateCalls } from './gc-state-calls.ts';
import { MemberPorts } from './member-ports.ts';
import { withTsoProxy } from '../tso-proxy.ts';

/** What braid's SDK, command line and stores call themselves in their requests. */
const BRAID_COMPONENT = 'braidkv';
const FORWARD_TIMEOUT_MS = 3_000;

const hostOf = (address: string): string => address.slice(0, address.lastIndexOf(':'));
const portOf = (address: string): number => Number(address.slice(address.lastIndexOf(':') + 1));

export interface TxnPortOptions {
  readonly env: Pick<Env, 'net' | 'clock' | 'log'>;
  readonly config: PdConfig;
  /** The advertised address of the main port. */
  readonly mainAddress: () => string;
  readonly member: () => PdMember | undefined;
  readonly view: () => MembersView;
  /** Why this member does not serve. */
  readonly refusal: () => Error;
  readonly gate?: Gate;
  readonly enforcedGate?: EnforcedGate;
  readonly guard?: Pick<ChangeGuard, 'guard'>;
  readonly pages: NonNullable<ServiceTable['pages']>;
}

export class TxnPort {
  readonly #options: TxnPortOptions;
  readonly #front: Front;
  readonly #others: MemberPorts;
  readonly #health = new HealthService();
  #listener: Listener | undefined;
  #address = '';
  #context: { readonly node: PdNode; readonly member: PdMember } | undefined;

  constructor(options: TxnPortOptions) {
    this.#options = options;
    this.#front = new Front(options.refusal);
    this.#others = new MemberPorts(options.env);
  }

  /** The advertised `host:port`. It is empty while the port is not open. */
  get address(): string {
    return this.#address;
  }

  /** Adds what the main port says about this one. */
  addToMainPort(builder: ServiceBuilder): void {
    const { view, member } = this.#options;
    refuseEtcdCalls(builder, () => this.#address);
    builder.unary(groupMethods.getTxnPort, () => ({
      clusterId: String(view().clusterId),
      memberId: member()?.id ?? 0,
      address: this.#address,
    }));
  }

  /**
   * Opens the port. Nobody asked for the default one, so it is left closed, with a warning, if something else has or needs it.
   * @param neighbors the addresses of other processes of the cluster, which may be stopped at the moment
   * @throws AppError if an address that was configured cannot be used
   */
  async open(neighbors: readonly string[]): Promise<void> {
    const { env, config } = this.#options;
    const { txnPort, listenAddress } = config;
    if (txnPort === undefined) {
      return;
    }
    if (txnPort.listenAddress !== '') {
      return this.#listen(txnPort.listenAddress, txnPort);
    }
    if (portOf(listenAddress) !== DEFAULT_PD_PORT) {
      return;
    }
    const address = `${hostOf(listenAddress)}:${DEFAULT_TXN_PORT}`;
    const skip = (reason: string): void =>
      env.log.warn(
        { address, reason },
        "the port for TiKV's transactional clients stays closed: choose another one with --txn-addr",
      );
    // Hosts are not compared, because one machine can have many names.
    const user = [...neighbors, ...txnPort.reserved].find((other) => portOf(other) === DEFAULT_TXN_PORT);
    if (user === undefined) {
      await this.#listen(address, txnPort).catch((cause: Error) => skip(cause.message));
    } else {
      skip(`${user} has the same port`);
    }
  }

  async #listen(address: string, { advertiseAddress }: TxnPortConfig): Promise<void> {
    const { env, config, pages, gate, guard, mainAddress, view, member } = this.#options;
    const table = withTsoProxy(this.#front.table(this.#alwaysServed()), env.net, () => {
      const { leader } = view();
      return leader?.id === member()?.id ? undefined : leader?.address;
    });
    this.#health.announce(table);
    this.#health.isServing = true;
    try {
      this.#listener = await env.net.listen(address, { ...(guard?.guard(table) ?? table), pages, gate });
    } catch (cause) {
      throw new AppError(
        'Listen',
        `PD cannot listen on ${address}: ${cause instanceof Error ? cause.message : String(cause)}`,
        {
          hint: 'choose another address with --txn-addr, or stop the process that uses it',
          cause,
        },
      );
    }
    const bound = this.#listener.address;
    const isOnMainHost =
      hostOf(address) === hostOf(config.listenAddress) || ['0.0.0.0', '[::]'].includes(hostOf(address));
    this.#address = advertiseAddress || `${hostOf(isOnMainHost ? mainAddress() : bound)}:${portOf(bound)}`;
    if (this.#context !== undefined) {
      this.serve(this.#context.node, this.#context.member);
    }
  }

  #alwaysServed(): ServiceTable {
    const { config, view, member, refusal, mainAddress } = this.#options;
    const builder = new ServiceBuilder();
    this.#health.addTo(builder);
    addDiscovery(builder, {
      scheme: config.scheme,
      view,
      listed: (header) => {
        if (header?.callerComponent === BRAID_COMPONENT) {
          throw new RpcError(
            RpcStatus.FAILED_PRECONDITION,
            `this port is for TiKV's transactional clients: connect to ${mainAddress()}`,
          );
        }
        return this.#view();
      },
    });
    addEtcdCalls(builder, {
      scheme: config.scheme,
      clusterId: () => view().clusterId,
      members: async () => (await this.#view()).members,
      raiseSafePoint: (safePoint) => this.#raiseSafePoint(safePoint),
      safePoint: () => {
        const state = member()?.group.state;
        if (state === undefined) {
          throw refusal();
        }
        return state.gcSafePoint;
      },
    });
    return builder.build();
  }

  /** Returns the members that have a transaction port, with that address. */
  async #view(): Promise<MembersView> {
    const { clusterId, members, leader } = this.#options.view();
    const ownId = this.#options.member()?.id;
    const located = async (one: Member): Promise<Member> => ({
      ...one,
      address: one.id === ownId ? this.#address : await this.#others.addressOf(one, clusterId, one.id === leader?.id),
    });
    const open = (await Promise.all(members.map(located))).filter(({ address }) => address !== '');
    const openLeader = open.find(({ id }) => id === leader?.id);
    if (leader !== undefined && openLeader === undefined) {
      throw new RpcError(
        RpcStatus.UNAVAILABLE,
        `the PD leader ${leader.name} is unreachable or has no transaction port: every member needs one, see --txn-addr`,
      );
    }
    return { clusterId, members: open, leader: openLeader };
  }

  /** etcd's client expects any member to accept a write, so it is sent to the leader's main port. */
  async #raiseSafePoint(safePoint: string): Promise<void> {
    const { env, view, refusal } = this.#options;
    const { leader, clusterId } = view();
    if (leader === undefined) {
      throw refusal();
    }
    const header = { clusterId: String(clusterId), senderId: 0, callerId: '', callerComponent: '' };
    await callOnce(env.net, leader.address, pdMethods.updateGCSafePoint, { header, safePoint }, FORWARD_TIMEOUT_MS);
  }

  /** This member leads from now on. */
  serve(node: PdNode, member: PdMember): void {
    const { env, config, mainAddress } = this.#options;
    this.#context = { node, member };
    if (this.#listener === undefined) {
      return;
    }
    const context = new ServiceContext({
      node,
      member,
      clock: env.clock,
      log: env.log,
      hosts: [this.#address, this.#listener.address],
      scheme: config.scheme,
      keys: encodedKeys(mainAddress()),
      gate: this.#options.enforcedGate,
    });
    const builder = new LeaderServiceBuilder(context);
    addClientCalls(builder, context);
    addTimestampCalls(builder, context);
    addSafePointCalls(builder, context);
    addGcStateCalls(builder, context);
    addMetaStorageService(builder, context);
    this.#front.serve(builder.build());
  }

  /** This member no longer leads. */
  stop(): void {
    this.#context = undefined;
    this.#front.stop();
  }

  async close(graceMs: number): Promise<void> {
    this.#health.isServing = false;
    this.#health.endWatches();
    await this.#listener?.close(graceMs);
    this.stop();
  }
}
