/** The real lock service over a map with conditional writes and expiry. Each read or write takes one millisecond. */
import { fromUtf8, utf8 } from '../../src/base/bytes.ts';
import { type DataValue, isExpired } from '../../src/codec/data-value.ts';
import { type Claim, decodeLock } from '../../src/codec/lock-record.ts';
import type { Clock } from '../../src/env/clock.ts';
import type { Entry, LockReply, LockRequest } from '../../src/gen/braid/data/v1/data.ts';
import { LockService } from '../../src/kv/lock/lock-service.ts';
import type { LockRequest as ServedRequest } from '../../src/kv/lock/served-lock.ts';
import { asRevision } from '../../src/meta/revision.ts';
import { NO_CONTEXT } from '../../src/server/service/request-context.ts';
import { type CallInfo, type KvOptions, WireAccess } from '../../src/server/service/wire-access.ts';
import { stub } from './stubs.ts';
import { CALLS } from '../../src/server/service/calls.ts';
import type { CallStore } from '../../src/server/service/call.ts';
import type { WriteOp } from '../../src/codec/command.ts';
import type { RegionError } from '../../src/codec/region-error.ts';
import type { WriteOutcome, WriteRequest } from '../../src/region/messages.ts';

export class LockStore {
  readonly entries: Map<string, Entry> = new Map();
  readonly log: string[] = [];
  /** Reads and writes fail with this. */
  failure: RegionError | undefined;
  /** The cluster time minus the monotonic time, or undefined while the cluster time is unknown. */
  offsetMs: number | undefined = 0;
  readonly #clock: Clock;
  readonly #store: CallStore;
  #revision = 0;

  constructor(clock: Clock) {
    const later = (kind: string, refused: (error: RegionError) => void, run: () => void): void => {
      this.log.push(kind);
      clock.setTimer(1, () => (this.failure === undefined ? run() : refused(this.failure)), 'test');
    };
    const regions: ServedRequest['regions'] = {
      release: () => {},
      get: (_header, _replicaRead, keys, refused, found) =>
        later('get', refused, () => found(keys.map((key) => this.#valueOf(key)))),
    };
    const write = ({ ops, respond }: WriteRequest): void =>
      later(
        'write',
        (error) => respond({ type: 'refused', error }),
        () => respond(this.#write(ops)),
      );
    const cluster = { nowMs: () => this.nowMs, awaitsTime: () => false };
    const options = stub<KvOptions>({ clock, cluster, backend: { write }, keySizeMaxBytes: 16, enableTtl: true });
    this.#clock = clock;
    this.#store = stub<CallStore>({
      clock,
      access: Object.assign(new WireAccess(options), { regionsFor: () => regions }),
      locks: new LockService(options),
    });
  }

  get nowMs(): number | undefined {
    return this.offsetMs === undefined ? undefined : this.#clock.monoMs() + this.offsetMs;
  }

  get(key: Uint8Array): Entry | undefined {
    const entry = this.entries.get(fromUtf8(key));
    return isExpired(entry?.expireAtMs ?? 0, this.nowMs) ? undefined : entry;
  }

  set(name: string, value: Uint8Array | undefined, expireAtMs = 0): string {
    const revision = String(++this.#revision);
    if (value === undefined) {
      this.entries.delete(name);
    } else {
      this.entries.set(name, { key: utf8(name), value, expireAtMs, revision });
    }
    return revision;
  }

  /** The claims on the lock `l`, which requests address by default. */
  get claims(): readonly Claim[] {
    return decodeLock({ value: this.get(utf8('l'))?.value, revision: 0n })?.claims ?? [];
  }

  serve(given: Partial<LockRequest>): Promise<LockReply> {
    const peer = { id: 11, storeId: 1, role: 0 as const, isWitness: false };
    const context = { ...NO_CONTEXT, regionId: 2, regionEpoch: { confVer: 1, version: 1 }, peer };
    const request = {
      context,
      key: utf8('l'),
      owner: 'a',
      added: [],
      renewed: [],
      removed: [],
      waitMs: 0,
      revision: '0',
    };
    const call = stub<CallInfo>({ nowMs: this.#clock.monoMs() });
    const { run, failed } = CALLS.BraidLock;
    return new Promise((resolve) =>
      run(this.#store, { ...request, ...given }, call, resolve, (...errors) => resolve(failed(...errors, request))),
    );
  }

  #valueOf(key: Uint8Array): DataValue | undefined {
    const entry = this.get(key);
    return entry && stub<DataValue>({ ...entry, revision: BigInt(entry.revision) });
  }

  #write(ops: readonly WriteOp[]): WriteOutcome {
    const [{ key, expects }, { value, expireAtMs }] = ops as [Extract<WriteOp, { type: 'check' }>, Partial<Entry>];
    const previous = this.#valueOf(key);
    const holds = previous?.revision === (expects.type === 'revision' ? expects.revision : undefined);
    const revision = holds ? BigInt(this.set(fromUtf8(key), value, expireAtMs)) : 0n;
    return stub<WriteOutcome>({
      type: 'ok',
      results: [{ type: 'checked', holds, previous }],
      revision: asRevision(revision),
    });
  }
}
