/**
 * Pages of a placement member over HTTP, on the port of its calls: those of PD that tools for TiKV read, in PD's words,
 * and a sentence for everything else. Nothing can be changed here. Most pages are the leader's; other members name it.
 */
import { isTrustedHost, untrustedHostMessage } from '../../../base/host-header.ts';
import { isSafeId, regionId, storeId } from '../../../base/ids.ts';
import { type Page, type PageHandler, textPage } from '../../../env/net.ts';
import { settingsOf } from '../../../pd/cluster/store-info.ts';
import type { Member } from '../../../pd/replication/membership.ts';
import { SWITCHES } from '../../../pd/schedule/switches.ts';
import type { Scheme } from '../config.ts';
import type { ServiceContext } from '../context.ts';
import { type MembersView, urlOf } from '../discovery-service.ts';
import {
  memberJson,
  operatorJson,
  operatorText,
  replicationJson,
  scheduleJson,
  stateOf,
  storeJson,
  VERSION,
} from './json.ts';
import { type Address, numberOf, parseTarget } from './query.ts';
import { regionPage, regionsPages } from './region-pages.ts';
import { badRequest, jsonPage, notFound } from './reply.ts';
import { findPage, isProbe, type StatusRoutes } from '../../status-server.ts';

const PREFIX = '/pd/api/v1/';

const WELCOME =
  'This is the PD server of a braid cluster. It serves gRPC; "braid ctl status" shows the state of the ' +
  `cluster. TiKV tools can read ${PREFIX}stores, regions, members, health, config, schedulers, operators and ` +
  'other pages.';

export interface PagesOptions {
  /** Metrics and probes. */
  readonly monitoring: StatusRoutes;
  readonly view: () => MembersView;
  readonly scheme: Scheme;
  /** Of this process, for `status`. */
  readonly startedSeconds: number;
  /** `host:port` of this member. */
  readonly self: () => string;
  readonly allowedHosts: readonly string[];
}

/** A page below the prefix; `rest` are the parts of its path behind its name. */
type LeaderPage = (context: ServiceContext, rest: readonly string[], query: Address['query']) => Page | undefined;

export class Pages {
  readonly #options: PagesOptions;
  #context: ServiceContext | undefined;

  constructor(options: PagesOptions) {
    this.#options = options;
  }

  /** This member leads from now on. */
  serve(context: ServiceContext): void {
    this.#context = context;
  }

  stop(): void {
    this.#context = undefined;
  }

  /** Undefined unless this member is sure of its lead. */
  get leading(): ServiceContext | undefined {
    return this.#context?.node.isLeading === true ? this.#context : undefined;
  }

  readonly answer: PageHandler = ({ method, target, host }) => {
    if (method !== 'GET' && method !== 'HEAD') {
      return textPage(
        'The HTTP API is read-only. Use "braid ctl" to make changes; "braid ctl --help" lists its commands.',
        405,
      );
    }
    const { path, query } = parseTarget(target);
    const { self, allowedHosts } = this.#options;
    if (!isProbe(path) && !isTrustedHost(host, [self(), ...allowedHosts])) {
      return textPage(untrustedHostMessage('pd.allowed-hosts'), 403);
    }
    if (path === '/') {
      return textPage(WELCOME);
    }
    const [name = '', ...rest] = path.startsWith(PREFIX) ? path.slice(PREFIX.length).split('/') : [];
    const ofLeader = Object.hasOwn(LEADER_PAGES, name) ? LEADER_PAGES[name] : undefined;
    const page =
      ofLeader === undefined ? this.#memberPage(name, rest) : this.#leaderPage(ofLeader, rest, query, target);
    return page ?? findPage(this.#options.monitoring, target) ?? notFound(`braid has no page ${path}. ${WELCOME}`);
  };

  /** What every member knows. */
  #memberPage(name: string, rest: readonly string[]): Page | undefined {
    const { view, scheme, startedSeconds } = this.#options;
    const { clusterId, members, leader } = view();
    const shown = (member: Member | undefined): unknown => (member === undefined ? null : memberJson(member, scheme));
    if (rest.length > 0) {
      return undefined;
    }
    switch (name) {
      case 'ping':
        return textPage('pong');
      case 'min-resolved-ts':
        // Followers serve no stale reads, and 0 tells a client so.
        return jsonPage({ is_real_time: true, min_resolved_ts: 0, stores_min_resolved_ts: {} });
      case 'version':
        return jsonPage({ version: VERSION, build_time: '', hash: '', branch: '' });
      case 'status':
        return jsonPage({ build_ts: '', version: VERSION, git_hash: '', start_timestamp: startedSeconds });
      case 'members':
        return jsonPage({
          header: { cluster_id: Number(clusterId) },
          members: members.map(shown),
          leader: shown(leader),
          etcd_leader: shown(leader),
        });
      case 'leader':
        return leader === undefined ? textPage('PD currently has no leader: retry', 503) : jsonPage(shown(leader));
      default:
        return undefined;
    }
  }

  #leaderPage(page: LeaderPage, rest: readonly string[], query: Address['query'], target: string): Page | undefined {
    const { view, scheme, self } = this.#options;
    const context = this.leading;
    if (context !== undefined) {
      return page(context, rest, query);
    }
    const { leader } = view();
    return leader === undefined || leader.address === self()
      ? textPage('PD currently has no leader: retry', 503)
      : {
          ...textPage(`this page is served by the leader: ${urlOf(leader, scheme)}${target}`, 307),
          location: `${urlOf(leader, scheme)}${target}`,
        };
  }
}

const now = ({ clock }: ServiceContext): { readonly monoMs: number; readonly wallMs: number } => ({
  monoMs: clock.monoMs(),
  wallMs: clock.wallMs(),
});

const LEADER_PAGES: Readonly<Record<string, LeaderPage>> = {
  cluster: ({ node }, [part]) => {
    const { coordinator, cluster } = node.placement;
    switch (part) {
      case undefined:
        return jsonPage({ id: Number(node.clusterId), max_peer_count: cluster.config.maxReplicas });
      case 'status':
        return jsonPage({ is_initialized: node.isBootstrapped && coordinator.warmup().done, replication_status: '' });
      default:
        return undefined;
    }
  },
  health: (context) =>
    jsonPage(
      context.members().members.map((member) => ({
        name: member.name,
        member_id: member.id,
        client_urls: [urlOf(member, context.scheme)],
        health: member.isAnswering !== false,
      })),
    ),
  store: (context, [which = '', ...more]) => {
    const id = numberOf(which);
    if (id === undefined || !isSafeId(id)) {
      return badRequest(`${which} is not the id of a store`);
    }
    if (more.length > 0) {
      return undefined;
    }
    const info = context.node.placement.cluster.store(storeId(id));
    return info === undefined
      ? notFound(`store ${id} not found`)
      : jsonPage(storeJson(info, context.node, now(context)));
  },
  stores: (context, [part], query) => {
    const { cluster } = context.node.placement;
    const wanted = numberOf(query.get('state'));
    const infos = cluster
      .stores()
      .filter((info) => (wanted === undefined ? info.record.store.state !== 'tombstone' : stateOf(info) === wanted));
    switch (part) {
      case undefined:
        return jsonPage({
          count: infos.length,
          stores: infos.map((info) => storeJson(info, context.node, now(context))),
        });
      case 'limit': {
        const limitOf = (info: (typeof infos)[number]): number =>
          settingsOf(info).limitPerMinute ?? cluster.config.storeLimitPerMinute;
        return jsonPage(
          Object.fromEntries(
            infos.map((info) => [info.record.store.id, { 'add-peer': limitOf(info), 'remove-peer': limitOf(info) }]),
          ),
        );
      }
      default:
        return undefined;
    }
  },
  region: regionPage,
  regions: regionsPages,
  config: ({ node }, [part, ...more]) => {
    const { config } = node.placement.cluster;
    if (more.length > 0) {
      return undefined;
    }
    switch (part) {
      case undefined:
        return jsonPage({
          schedule: scheduleJson(config),
          replication: replicationJson(config),
          'cluster-version': VERSION.slice(1),
        });
      case 'schedule':
        return jsonPage(scheduleJson(config));
      case 'replicate':
        return jsonPage(replicationJson(config));
      case 'cluster-version':
        return jsonPage(VERSION.slice(1));
      default:
        return undefined;
    }
  },
  schedulers: ({ node }, rest, query) => {
    const { switches, cluster } = node.placement;
    const isPaused = query.get('status') === 'paused';
    // The assigner has no counterpart in PD.
    const names = SWITCHES.filter(
      ({ name, kind }) =>
        kind === 'scheduler' &&
        name !== 'assigner' &&
        cluster.schedulers.isPresent(name) &&
        (!isPaused || !switches.isOn(name)),
    ).map(({ name }) => (name === 'hot-region' ? 'balance-hot-region-scheduler' : `${name}-scheduler`));
    return rest.length > 0 ? undefined : jsonPage(names);
  },
  operators: ({ node }, [which, ...more], query) => {
    const { controller } = node.placement;
    if (which === undefined) {
      const kind = query.get('kind');
      const running = controller
        .running()
        .filter((operator) => kind === undefined || operator.kinds.some((one) => one === kind));
      return jsonPage(query.has('object') ? running.map(operatorJson) : running.map(operatorText));
    }
    const id = numberOf(which);
    if (id === undefined || !isSafeId(id) || more.length > 0) {
      return badRequest(`${which} is not the id of a region`);
    }
    const operator = controller.runningOn(regionId(id));
    return operator === undefined
      ? notFound(`region ${id} has no operator`)
      : jsonPage(`status: ${operator.status}, operator: ${operatorText(operator)}`);
  },
};
