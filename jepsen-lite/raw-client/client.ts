/**
 * A client of TiKV's raw protocol, written from the field numbers of kvproto. It shares neither code nor a library with the
 * SDK, so a mistake that SDK and server make alike does not hide here.
 */
import type { PointRequest, Response } from '../history.ts';
import { Connections, RawError } from './grpc.ts';
import type { Fields, Message } from './protobuf.ts';

/** Fields of errorpb.Error after which a write has certainly not happened. After any other nobody knows. */
const REFUSALS: Readonly<Record<string, number>> = {
  NotLeader: 2,
  RegionNotFound: 3,
  KeyNotInRegion: 4,
  EpochNotMatch: 5,
  ServerIsBusy: 6,
  StoreNotMatch: 8,
  ReadIndexNotReady: 11,
  ProposalInMergingMode: 12,
  RegionNotInitialized: 14,
  MismatchPeerId: 20,
};

interface Peer {
  readonly id: bigint;
  readonly storeId: number;
}

export interface Route {
  readonly regionId: bigint;
  readonly start: string;
  readonly end: string;
  readonly confVer: bigint;
  readonly version: bigint;
  readonly peers: readonly Peer[];
  readonly leader: Peer;
}

const peerOf = (peer: Message): Peer => ({ id: peer.number(1), storeId: Number(peer.number(2)) });

export class RawClient {
  readonly #connections = new Connections();
  readonly #placement: string[];
  readonly #dialed: (address: string) => string;
  readonly #addresses = new Map<number, string>();
  /** With the name of the cache that each is in. */
  readonly #routes = new Map<Route, string>();
  #clusterId = 0n;

  constructor(placement: readonly string[], dialed: (address: string) => string) {
    this.#placement = [...placement];
    this.#dialed = dialed;
  }

  /** From a cache, which keeps a route until it is told to forget it. Undefined while the placement service knows none. */
  async locate(key: string, cache = ''): Promise<Route | undefined> {
    const [cached] =
      [...this.#routes].find(([{ start, end }, name]) => name === cache && start <= key && (end === '' || key < end)) ??
      [];
    const route = cached ?? (await this.#lookUp(key).catch(() => undefined));
    if (route === undefined) {
      this.#placement.push(this.#placement.shift() as string);
    } else {
      this.#routes.set(route, cache);
    }
    return route;
  }

  close(): void {
    this.#connections.close();
  }

  forget(route: Route): void {
    this.#routes.delete(route);
  }

  /** @throws RawError */
  async send(route: Route, request: PointRequest): Promise<Response> {
    const call = (method: string, fields: Fields = {}): Promise<Message> =>
      this.#askStore(route, method, { 2: request.key, ...fields });
    switch (request.f) {
      case 'get': {
        const reply = await call('RawGet');
        return { f: 'get', value: reply.number(4) === 1n ? null : reply.text(3) };
      }
      case 'put':
        await call('RawPut', { 3: request.value, 5: request.ttlSeconds });
        return { f: 'done' };
      case 'delete':
        await call('RawDelete');
        return { f: 'done' };
      case 'cas': {
        const { value, expected } = request;
        const reply = await call('RawCompareAndSwap', {
          3: value ?? '',
          4: expected === null,
          5: expected ?? '',
          8: value === null,
        });
        return { f: 'cas', swapped: reply.number(3) === 1n, actual: reply.number(4) === 1n ? null : reply.text(5) };
      }
    }
  }

  async #askStore({ regionId, confVer, version, leader }: Route, method: string, fields: Fields): Promise<Message> {
    const context = { 1: regionId, 2: { 1: confVer, 2: version }, 3: { 1: leader.id, 2: leader.storeId } };
    const address = this.#dialed(this.#addresses.get(leader.storeId) as string);
    const reply = await this.#connections.call(address, `/tikvpb.Tikv/${method}`, { 1: context, ...fields });
    if (reply.has(1) || reply.text(2) !== '') {
      const [refusal] = Object.entries(REFUSALS).find(([, field]) => reply.message(1).has(field)) ?? [];
      throw new RawError(refusal ?? 'OtherError', refusal !== undefined);
    }
    return reply;
  }

  async #askPlacement(method: string, fields: Fields): Promise<Message> {
    const reply = await this.#connections.call(this.#dialed(this.#placement[0] as string), `/pdpb.PD/${method}`, {
      1: { 1: this.#clusterId },
      ...fields,
    });
    if (reply.message(1).has(2) || !reply.has(2)) {
      throw new RawError('NoRoute', true);
    }
    return reply;
  }

  async #lookUp(key: string): Promise<Route | undefined> {
    this.#clusterId ||= (await this.#askPlacement('GetMembers', {})).message(1).number(1);
    const reply = await this.#askPlacement('GetRegion', { 2: key });
    const [region, leader] = [reply.message(2), peerOf(reply.message(3))];
    const peers = region.messages(5).map(peerOf);
    for (const { storeId } of peers.filter((peer) => !this.#addresses.has(peer.storeId))) {
      this.#addresses.set(storeId, (await this.#askPlacement('GetStore', { 2: storeId })).message(2).text(2));
    }
    const epoch = region.message(4);
    return this.#addresses.has(leader.storeId)
      ? {
          regionId: region.number(1),
          start: region.text(2),
          end: region.text(3),
          confVer: epoch.number(1),
          version: epoch.number(2),
          peers,
          leader,
        }
      : undefined;
  }
}
