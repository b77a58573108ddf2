/** The real lock service over a map with conditional writes and expiry. Each read or write takes one millisecond. */
import { fromUtf8, utf8 } from '../../src/base/bytes.ts';
import { isExpired } from '../../src/codec/data-value.ts';
import { type Claim, decodeLock } from '../../src/codec/lock-record.ts';
import type { Clock } from '../../src/env/clock.ts';
import type { Entry, GetReply, LockReply, LockRequest, WriteOp, WriteReply } from '../../src/gen/braid/data/v1/data.ts';
import { LockService } from '../../src/server/service/lock/lock-service.ts';
import type { LockHost } from '../../src/server/service/lock/served-lock.ts';
import { NO_CONTEXT } from '../../src/server/service/request-context.ts';
import type { KvOptions } from '../../src/server/service/wire-access.ts';
import { stub } from './stubs.ts';

export class LockStore {
  readonly entries: Map<string, Entry> = new Map();
  readonly log: string[] = [];
  /** Reads and writes fail with this. */
  failure: Partial<Pick<GetReply, 'error' | 'regionError'>> | undefined;
  /** The cluster time minus the monotonic time, or undefined while the cluster time is unknown. */
  offsetMs: number | undefined = 0;
  readonly #clock: Clock;
  readonly #service: LockService;
  #revision = 0;

  constructor(clock: Clock) {
    const later = <Reply>(kind: string, respond: (reply: Reply) => void, reply: () => Partial<Reply>): void => {
      this.log.push(kind);
      clock.setTimer(1, () => respond({ error: '', ...(this.failure ?? reply()) } as Reply), 'test');
    };
    const kv: LockHost['kv'] = {
      get: ({ keys }, _, respond) =>
        later('get', respond, () => ({ entries: keys.flatMap((key) => this.get(key) ?? []) })),
      write: ({ ops }, _, respond) => later('write', respond, () => this.#write(ops[0]!)),
    };
    const identity = { storeId: 1, clusterId: '7' };
    const cluster = { nowMs: () => this.nowMs };
    this.#clock = clock;
    this.#service = new LockService(stub<KvOptions>({ clock, cluster, identity, keySizeMaxBytes: 16 }), kv);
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
    const call = { nowMs: this.#clock.monoMs(), timeoutMs: undefined };
    return new Promise((resolve) => this.#service.serve({ ...request, ...given }, call, resolve));
  }

  #write(op: WriteOp): Partial<WriteReply> {
    const entry = this.get(op.key);
    return op.condition?.is?.value === (entry?.revision ?? true)
      ? { written: true, revision: this.set(fromUtf8(op.key), op.delete ? undefined : op.value, op.expireAtMs) }
      : { written: false, previous: [{ entry, exists: entry !== undefined }] };
  }
}
