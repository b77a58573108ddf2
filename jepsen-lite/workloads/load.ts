/**
 * The clients of a run. They act on a common beat, all with the same workload, so that their requests meet on a key even at
 * a low rate.
 */
import { setTimeout as wait } from 'node:timers/promises';
import type { Rng } from '../../src/env/rng.ts';
import type { AnyRequest, Response } from '../history.ts';
import { errorCode, isRead, outcomeOf, perform } from '../perform.ts';
import { RawClient } from '../raw-client/client.ts';
import { RawError } from '../raw-client/grpc.ts';
import type { Stage } from '../run/stage.ts';
import { demand, PATIENCE_MS } from '../run/waiting.ts';
import { endOf, plainKeys, prefixOf } from './keys.ts';
import { catchUp } from './readers.ts';
import type { Turn, Workload } from './workload.ts';

const CALL_TIMEOUT_MS = 3000;
const READ_FROM_FOLLOWER = 0.3;
const PAGE_SIZES = [1, 3, 100];
const OPERATIONS_PER_STEP = 1.5;
/** A generation ends at this weight. An unknown outcome weighs more: it stays open for ever, and can double the search. */
const GENERATION_WEIGHT = 800;
const UNKNOWN_WEIGHT = 40;

type Client = Pick<Turn, 'rng' | 'db' | 'raw'>;

interface Lane {
  readonly workload: Workload;
  weight: number;
  answers: number;
  /** What its workload must meet and has not met yet. */
  awaited: string | undefined;
}

const newestOf = ({ weight }: Lane): number => Math.floor(weight / GENERATION_WEIGHT);

const scanAll = ({ ask, prefix }: Turn): Promise<Response | undefined> =>
  ask({ f: 'scan', start: prefix, end: endOf(prefix), limit: 1000, isAtomic: false });

export class Load {
  readonly #stage: Stage;
  readonly #rng: Rng;
  readonly #lanes: readonly Lane[];
  readonly #clients: readonly Client[];
  readonly #running: Promise<unknown>;
  /** Numbers of the history that have no operation under way. */
  readonly #idleProcesses: number[] = [];
  #nextValue = 0;
  #steps = 0;
  #isStopped = false;

  private constructor(stage: Stage, workloads: readonly Workload[], clients: readonly Client[], rng: Rng) {
    this.#stage = stage;
    this.#rng = rng;
    this.#lanes = workloads.map((workload) => ({ workload, weight: 0, answers: 0, awaited: workload.mustMeet }));
    this.#clients = clients;
    this.#running = Promise.all(clients.map((client) => this.#run(client))).catch(stage.fail);
  }

  static async start(stage: Stage, workloads: readonly Workload[], rng: Rng): Promise<Load> {
    const { cluster, plan } = stage;
    const clients = Array.from({ length: plan.clients }, async (_, i) => ({
      rng: rng.fork(`client-${i}`),
      db: await stage.connect(CALL_TIMEOUT_MS),
      raw: new RawClient(cluster.endpoints, (address) => cluster.forClients(address)),
    }));
    return new Load(stage, workloads, await Promise.all(clients), rng);
  }

  /** A plain key that is in use, first of those workloads that still wait for a border. */
  hotKey(): string {
    const lane = this.#lanes.find(({ awaited }) => awaited !== undefined) ?? this.#rng.pick(this.#lanes);
    return this.#rng.pick(plainKeys(prefixOf(lane.workload.name, newestOf(lane))));
  }

  /** Until every workload has got so many more answers. */
  async answered(count: number): Promise<void> {
    await Promise.all(
      this.#lanes.map((lane) => {
        const goal = lane.answers + count;
        return demand(
          `${count} answers to the workload ${lane.workload.name}`,
          () => lane.answers >= goal,
          PATIENCE_MS + (2000 * count * this.#lanes.length) / this.#stage.plan.rate,
        );
      }),
    );
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#running;
  }

  /** Reads every key that was ever written. */
  async readBack(read: Turn['read']): Promise<void> {
    for (const lane of this.#lanes) {
      for (const turn of this.#generations(lane, read)) {
        await demand(`a ${read} to show ${turn.prefix}`, () => (lane.workload.readBack ?? scanAll)(turn));
      }
    }
  }

  /** Until all readers of changes have come to the end. */
  async catchUp(): Promise<void> {
    for (const lane of this.#lanes) {
      if (lane.workload.readers !== undefined) {
        await catchUp(this.#stage, lane.workload.readers, this.#generations(lane, 'leader'));
      }
    }
  }

  #generations(lane: Lane, read: Turn['read']): Turn[] {
    return Array.from({ length: newestOf(lane) + 1 }, (_, generation) =>
      this.#turn(this.#rng.pick(this.#clients), lane, generation, read),
    );
  }

  async #run(client: Client): Promise<void> {
    const { clients, rate } = this.#stage.plan;
    const beatMs = (1000 * clients * OPERATIONS_PER_STEP) / rate;
    for (let beat = 0; !this.#isStopped;) {
      beat = Math.max(beat + 1, Math.ceil(performance.now() / beatMs));
      await wait(Math.max(0, beat * beatMs - performance.now()));
      // Consecutive steps share a workload, so that they also contend when slow answers have put the clients on different beats.
      const lane = this.#lanes[Math.floor(this.#steps++ / clients) % this.#lanes.length] as Lane;
      await lane.workload.step(
        this.#turn(client, lane, newestOf(lane), client.rng.chance(READ_FROM_FOLLOWER) ? 'follower' : 'leader'),
      );
    }
  }

  #turn(client: Client, lane: Lane, generation: number, read: Turn['read']): Turn {
    const { rng, db } = client;
    const prefix = prefixOf(lane.workload.name, generation);
    return {
      ...client,
      stage: this.#stage,
      read,
      prefix,
      key: rng.pick(plainKeys(prefix)),
      unique: () => `v${this.#nextValue++}`,
      record: (request, carry, at) => this.#record(lane, request, carry, at),
      ask: (request, at = isRead(request) ? read : undefined) => {
        const pageSize = request.f === 'scan' && request.isAtomic ? request.limit : rng.pick(PAGE_SIZES);
        return this.#record(lane, request, () => perform(db, request, { read, pageSize }), at);
      },
    };
  }

  async #record(
    lane: Lane,
    request: AnyRequest,
    carry: () => Promise<Response>,
    at: string | undefined,
  ): Promise<Response | undefined> {
    const { history } = this.#stage.record;
    const process = this.#idleProcesses.pop() ?? history.newProcess();
    let response: Response | undefined;
    history.invoke(process, request);
    try {
      response = await carry();
      history.ok(process, response, at);
      lane.weight++;
      lane.answers++;
      lane.awaited = at === lane.awaited ? undefined : lane.awaited;
    } catch (error) {
      const code = error instanceof RawError ? error.message : errorCode(error);
      if (outcomeOf(request, error) === 'info' && !(error instanceof RawError && error.isDefinite)) {
        history.info(process, code);
        lane.weight += UNKNOWN_WEIGHT;
        return undefined;
      }
      history.fail(process, code);
    }
    this.#idleProcesses.push(process);
    return response;
  }
}
