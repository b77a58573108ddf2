/** `braidkv/express-session`: a session store for Express. */
import { callbackify } from 'node:util';
import { type SessionData, Store } from 'express-session';
import { requireKnownOptions } from '../client/core/options.ts';
import { utf8Codec } from '../client/kv/codecs.ts';
import { ttlMsOf } from '../client/kv/exact-ttl.ts';
import { json } from '../client/kv/json-codec.ts';
import type { Braid } from '../client/kv/kv.ts';
import { all } from '../client/kv/ranges.ts';
import type { CallQueue } from './call-queue.ts';
import { type Connection, keyOf, openQueue } from './connection.ts';
import { queuePut } from './writes.ts';

export interface BraidStoreOptions {
  /** The start of every stored key. Default: `session/`. */
  readonly prefix?: string | undefined;
  /** How long an unused session is kept if its cookie has no expiry, in ms. Default: one day. */
  readonly ttlMs?: number | undefined;
}

export type Callback<Result = void> = (error: Error | null, result?: Result) => void;

const DAY_MS = 86_400_000;
/** express-session defines the stored form of its classes with `toJSON`, and restores them itself. */
const encode = (session: SessionData): Uint8Array => utf8Codec.encode(JSON.stringify(session));
const CODECS = { key: utf8Codec, value: { ...json<SessionData>(), encode } };

function warnOfFailure(error: Error | null): void {
  if (error !== null) {
    process.emitWarning(error);
  }
}

function run<Result>(callback: Callback<Result> | undefined, call: () => Promise<Result>): void {
  // The async function passes an invalid argument to the callback, like any other failure.
  callbackify<Result>(async () => call())(callback ?? warnOfFailure);
}

/** Returns undefined for a cookie without an expiry. `expires` is a string in a session that was read with `get` or `all`. */
const remainingMs = ({ cookie }: SessionData): number | undefined =>
  cookie?.expires ? new Date(cookie.expires).getTime() - Date.now() : undefined;

/** A session outlives its stored cookie if only its TTL was renewed. The cookie is corrected, because saving it would delete the session. */
async function load(view: Braid, id: string): Promise<SessionData | null> {
  const session = await view.withCodec(CODECS).get(id);
  if (session === undefined || (remainingMs(session) ?? Infinity) > 0) {
    return session ?? null;
  }
  const ttlMs = await view.ttl(id);
  if (ttlMs === undefined || ttlMs === Infinity) {
    return null;
  }
  Object.assign(session.cookie, { expires: new Date(Date.now() + ttlMs).toISOString() });
  return session;
}

/** Replaces the cookie of a stored session. The first attempt avoids `update`, whose read costs much more than a plain get. */
async function renew(view: Braid, id: string, renewed: Pick<SessionData, 'cookie'>, ttlMs: number): Promise<void> {
  const change = (stored: Uint8Array | undefined): Uint8Array | undefined =>
    stored && CODECS.value.encode({ ...CODECS.value.decode(stored), ...renewed });
  const expected = await view.get(id);
  if (
    expected !== undefined &&
    !(await view.compareAndSwap(id, { expected, value: change(expected), ttlMs })).swapped
  ) {
    await view.update(id, change, { ttlMs });
  }
}

/** Use it as `session({ store: new BraidStore(db, options), … })`. A session is stored as JSON and expires with its cookie. */
export class BraidStore extends Store {
  readonly #calls: CallQueue;
  readonly #ttlMs: number;

  constructor(connection: Connection, options: BraidStoreOptions = {}) {
    super();
    requireKnownOptions('BraidStore', options, ['prefix', 'ttlMs']);
    this.#ttlMs = ttlMsOf(options.ttlMs ?? DAY_MS);
    this.#calls = openQueue('BraidStore', connection, options.prefix ?? 'session/');
  }

  override get(id: string, callback: Callback<SessionData | null>): void {
    run(callback, () => this.#calls.read([keyOf(id)], (view) => load(view, id)));
  }

  override set(id: string, session: SessionData, callback?: Callback): void {
    run(callback, () =>
      queuePut(this.#calls, keyOf(id), CODECS.value.encode(session), remainingMs(session) ?? this.#ttlMs),
    );
  }

  /** Renews only the cookie and the expiry, so a slow request neither overwrites newer data nor restores a destroyed session. */
  override touch(id: string, session: SessionData, callback?: Callback): void {
    run(callback, () => {
      const leftMs = remainingMs(session) ?? this.#ttlMs;
      if (leftMs <= 0) {
        return queuePut(this.#calls, keyOf(id), undefined, 0);
      }
      const ttlMs = ttlMsOf(leftMs);
      // The cookie is copied because the caller may change it while the call waits.
      const renewed = CODECS.value.decode(CODECS.value.encode({ cookie: session.cookie }));
      return this.#calls.overwrite('cookie', keyOf(id), (view) => renew(view, id, renewed, ttlMs));
    });
  }

  override destroy(id: string, callback?: Callback): void {
    run(callback, () => queuePut(this.#calls, keyOf(id), undefined, 0));
  }

  /** Returns all sessions by their ids. */
  override all(callback: Callback<Record<string, SessionData>>): void {
    run(callback, async () => {
      const entries = await this.#calls.read(all(), (view) => view.withCodec(CODECS).scan(all()).toArray());
      return Object.fromEntries(entries.map(({ key, value }) => [key, value]));
    });
  }

  override length(callback: Callback<number>): void {
    run(callback, () =>
      this.#calls.read(all(), async (view) => {
        let count = 0;
        for await (const _ of view.scan(all(), { keysOnly: true })) {
          count++;
        }
        return count;
      }),
    );
  }

  override clear(callback?: Callback): void {
    run(callback, async () => {
      await this.#calls.write(all(), (view) => view.deleteRange(all()));
    });
  }
}
