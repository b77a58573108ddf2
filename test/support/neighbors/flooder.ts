/** Fills regions on one store, and floods them. It runs on real time and on virtual time alike. */
import { prefixEnd, utf8 } from '../../../src/base/bytes.ts';
import type { AdminClient, Submission } from '../../../src/client/admin/admin.ts';
import type { ClientCore } from '../../../src/client/core/client-core.ts';
import { type Braid, rootView } from '../../../src/client/kv/kv.ts';
import { sleep } from '../../../src/env/clock.ts';
import type { CaptureReply } from '../../../src/gen/braid/changes/v1/changes.ts';
import type { CallName } from '../../../src/server/service/call.ts';
import { NO_CONTEXT } from '../../../src/server/service/request-context.ts';
import { type Data, LOCK_TTL_MS, type NamedFlood, prewriteOf, sdkRequest } from './floods.ts';
import { QUIET_PREFIX } from './quiet.ts';
import { isBatchable, problemOf, RawClient, type Reply } from './raw-client.ts';
import { probeHealth } from '../../../src/client/core/wire.ts';

const SETUP_MS_MAX = 60_000;
const RETRY_MS = 20;

export interface Form {
  readonly rows: number;
  readonly value: Uint8Array;
  /** The rows that one write takes. */
  readonly batchRows: number;
  readonly isVersioned: boolean;
  /** The calls in flight, of which half are unary. Point calls have more in the batch stream. */
  readonly loops: number;
  readonly pointLoops: number;
}

export interface FloodResult {
  served: number;
  refused: number;
  /** The refusals for lack of disk space. */
  diskFull: number;
  /** The reason of the last refusal. */
  problem: string | undefined;
}

export class Flooder {
  readonly #core: ClientCore;
  readonly #db: Braid;
  readonly #admin: AdminClient;
  readonly #store: { readonly id: number; readonly address: string };
  readonly #form: Form;
  #regions = 0;
  #data: Data | undefined;
  /** What the present data can be used for. */
  #content: 'rows' | 'locks' | 'history' | undefined;
  #snapshot: { close(): Promise<void> } | undefined;
  #context: object = NO_CONTEXT;
  #writeId = 0;

  constructor(core: ClientCore, store: { readonly id: number; readonly address: string }, form: Form) {
    this.#core = core;
    this.#db = rootView(core);
    this.#admin = this.#db.admin();
    this.#store = store;
    this.#form = form;
  }

  /** Addresses the region that {@link prepare} has filled. */
  get context(): object {
    return this.#context;
  }

  /** Puts the region of the quiet client on the flooded store, and keeps PD from moving leaders away from it. */
  async setUp(): Promise<void> {
    for (const name of ['balance-leader', 'hot-region', 'merge-checker']) {
      await this.#admin.setSwitch(name, false);
    }
    await this.#isolate(utf8(QUIET_PREFIX));
  }

  /** Gives the keys with a prefix a region of their own, which the flooded store leads. */
  async #isolate(prefix: Uint8Array): Promise<void> {
    const admin = this.#admin;
    await this.#retry(async () =>
      this.#finish(
        await admin.splitRegion((await admin.region({ key: prefix })).region.id, [prefix, prefixEnd(prefix)]),
      ),
    );
    await this.lead(prefix);
  }

  /** Makes the flooded store the leader of a key. */
  lead(key: Uint8Array): Promise<void> {
    const admin = this.#admin;
    return this.#retry(async () =>
      this.#finish(await admin.transferLeader((await admin.region({ key })).region.id, this.#store.id)),
    );
  }

  async #finish(submitted: Submission): Promise<void> {
    if (submitted.type === 'started') {
      await this.#admin.waitOperator(submitted.operator.id, { timeoutMs: SETUP_MS_MAX });
    }
  }

  /** Fills a new region, unless the present one has what the flood needs. */
  async prepare({ needs, changesData }: NamedFlood): Promise<Data> {
    const content = needs === 'locks' || needs === 'history' ? needs : 'rows';
    if (content !== this.#content) {
      await this.#snapshot?.close();
      this.#data = await this.#fill(content);
    }
    this.#content = changesData === true ? undefined : content;
    await this.#locate();
    return this.#data as Data;
  }

  /** Floods until `isEnough` holds, and then disconnects with calls in flight. */
  async flood(
    { call, request, isPoint }: NamedFlood,
    isEnough: (result: FloodResult) => boolean,
  ): Promise<FloodResult> {
    const { clock, net } = this.#core.env;
    const { loops, pointLoops } = this.#form;
    const client = new RawClient(net.dial(this.#store.address));
    const result: FloodResult = { served: 0, refused: 0, diskFull: 0, problem: undefined };
    const state = { sent: 0, isOver: false, isRouteStale: false };
    const loop = async (i: number): Promise<void> => {
      while (!state.isOver && !isEnough(result)) {
        const context = call === 'BraidTxnCommit' ? { ...this.#context, writeId: ++this.#writeId } : this.#context;
        const fields = { ...request(this.#data as Data, state.sent++), context };
        const reply = await client.send(call, fields, i < loops && i % 2 === 1);
        const problem = problemOf(reply);
        if (problem === undefined) {
          result.served++;
        } else if (!state.isOver) {
          result.refused++;
          result.diskFull += Number(/space|full/i.test(problem));
          result.problem = problem;
          state.isRouteStale ||= reply.regionError?.epochNotMatch !== undefined;
          await sleep(clock, RETRY_MS, 'flood');
        }
      }
    };
    const running = Array.from({ length: isPoint === true && isBatchable(call) ? pointLoops : loops }, (_, i) =>
      loop(i),
    );
    while (!isEnough(result)) {
      await sleep(clock, RETRY_MS, 'flood');
      if (state.isRouteStale) {
        state.isRouteStale = false;
        await this.#locate();
      }
    }
    state.isOver = true;
    client.close();
    await Promise.all(running);
    return result;
  }

  get #prefix(): string {
    return `flood/${String(this.#regions).padStart(3, '0')}/`;
  }

  async #fill(content: 'rows' | 'locks' | 'history'): Promise<Data> {
    const { rows, value, batchRows, isVersioned } = this.#form;
    const db = this.#db;
    this.#regions++;
    const start = utf8(this.#prefix);
    const keys = Array.from({ length: rows }, (_, i) => utf8(`${this.#prefix}${String(i).padStart(7, '0')}`));
    const inBatches = async (write: (part: Uint8Array[]) => Promise<unknown>): Promise<void> => {
      for (let at = 0; at < rows; at += batchRows) {
        await write(keys.slice(at, at + batchRows));
      }
    };
    const putAll = (): Promise<void> =>
      inBatches((part) => db.writeMany(part.map((key) => ({ type: 'put', key, value }))));
    await this.#isolate(start);
    const capture =
      content === 'history'
        ? await this.#must('ChangesCapture', { retentionMs: LOCK_TTL_MS, forMs: LOCK_TTL_MS })
        : undefined;
    await putAll();
    const range = { start, end: prefixEnd(start) };
    const snapshot = isVersioned ? await db.sub(start).snapshot() : undefined;
    this.#snapshot = snapshot;
    if (isVersioned) {
      await this.#must('BraidTxn', sdkRequest({ type: 'versioning', enables: true }));
    }
    if (isVersioned && content === 'rows') {
      await putAll();
      await db.deleteRange({ start, end: keys[Math.floor(rows / 4)] as Uint8Array });
    }
    const timestamp = (): Promise<bigint> =>
      this.#core.timestamps.take({ dueMs: this.#core.env.clock.monoMs() + SETUP_MS_MAX, signal: undefined });
    const data: Data = {
      range,
      keys,
      batch: keys.slice(0, batchRows),
      value,
      snapshotTs: snapshot?.ts ?? 0n,
      startTs: await timestamp(),
      commitTs: 0n,
      openTs: (capture as CaptureReply | undefined)?.part?.openTs ?? '0',
    };
    if (content === 'locks') {
      await inBatches((part) => this.#must('BraidTxn', sdkRequest(prewriteOf(data, part))));
    }
    return { ...data, commitTs: await timestamp() };
  }

  async #locate(): Promise<void> {
    const { id, epoch, peers } = (await this.#admin.region({ key: utf8(this.#prefix) })).region;
    const storeId = this.#store.id;
    const peer = { id: peers.find((one) => one.storeId === storeId)?.id, storeId, role: 0, isWitness: false };
    const channel = this.#core.env.net.dial(this.#store.address);
    const writeToken = await probeHealth(channel, 20_000).finally(() => channel.close());
    this.#context = {
      ...NO_CONTEXT,
      writeToken,
      regionId: id,
      regionEpoch: epoch,
      peer,
      isolationLevel: 0,
      resolvedLocks: [],
      committedLocks: [],
    };
  }

  #must(call: CallName, fields: object): Promise<Reply> {
    return this.#retry(async () => {
      await this.#locate();
      const client = new RawClient(this.#core.env.net.dial(this.#store.address));
      const reply = await client.send(call, { ...fields, context: this.#context }, false);
      client.close();
      const problem = problemOf(reply);
      return problem === undefined ? reply : Promise.reject(new Error(`${call} failed: ${problem}`));
    });
  }

  /** PD learns of a region's new epoch a moment after its store. */
  async #retry<T>(attempt: () => Promise<T>): Promise<T> {
    const { clock } = this.#core.env;
    for (const endMs = clock.monoMs() + SETUP_MS_MAX; ; await sleep(clock, RETRY_MS, 'flood')) {
      try {
        return await attempt();
      } catch (error) {
        if (clock.monoMs() > endMs) {
          throw error;
        }
      }
    }
  }
}
