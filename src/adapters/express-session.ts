/** `braidkv/express-session`: a session store for Express. */
import { callbackify } from 'node:util';
import { type SessionData, Store } from 'express-session';
import { requireKnownOptions } from '../client/core/options.ts';
import { utf8Codec } from '../client/kv/codecs.ts';
import { ttlMsOf } from '../client/kv/exact-ttl.ts';
import { json } from '../client/kv/json-codec.ts';
import type { Braid } from '../client/kv/kv.ts';
import { all } from '../client/kv/ranges.ts';
import { type Connection, openView } from './connection.ts';
import { putFor } from './writes.ts';

export interface BraidStoreOptions {
  /** The start of every stored key. Default: `session/`. */
  readonly prefix?: string;
  /** How long an unused session is kept if its cookie has no expiry, in ms. Default: one day. */
  readonly ttlMs?: number;
}

type Callback<Result = void> = (error: Error | null, result?: Result) => void;

const DAY_MS = 86_400_000;
const CODECS = { key: utf8Codec, value: json<SessionData>() };

function warnOfFailure(error: Error | null): void {
  if (error !== null) {
    process.emitWarning(error);
  }
}

/** Use it as `session({ store: new BraidStore(db, options), … })`. A session is stored as JSON and expires with its cookie. */
export class BraidStore extends Store {
  readonly #view: Promise<Braid>;
  readonly #ttlMs: number;

  constructor(connection: Connection, options: BraidStoreOptions = {}) {
    super();
    requireKnownOptions('BraidStore', options, ['prefix', 'ttlMs']);
    this.#ttlMs = ttlMsOf(options.ttlMs ?? DAY_MS);
    this.#view = openView('BraidStore', connection, options.prefix ?? 'session/');
  }

  override get(id: string, callback: Callback<SessionData | null>): void {
    this.#run(callback, async (view) => (await view.withCodec(CODECS).get(id)) ?? null);
  }

  override set(id: string, session: SessionData, callback?: Callback): void {
    this.#run(callback, (view) => putFor(view, id, CODECS.value.encode(session), this.#remainingMs(session)));
  }

  /** Renews only the expiry, so a slow request neither overwrites newer data nor restores a destroyed session. */
  override touch(id: string, session: SessionData, callback?: Callback): void {
    this.#run(callback, async (view) => {
      const ttlMs = this.#remainingMs(session);
      await (ttlMs <= 0 ? view.delete(id) : view.touch(id, ttlMs));
    });
  }

  override destroy(id: string, callback?: Callback): void {
    this.#run(callback, (view) => view.delete(id));
  }

  /** Returns all sessions by their ids. */
  override all(callback: Callback<Record<string, SessionData>>): void {
    this.#run(callback, async (view) => {
      const entries = await view.withCodec(CODECS).scan(all()).toArray();
      return Object.fromEntries(entries.map(({ key, value }) => [key, value]));
    });
  }

  override length(callback: Callback<number>): void {
    this.#run(callback, async (view) => {
      let count = 0;
      for await (const _ of view.scan(all(), { keysOnly: true })) {
        count++;
      }
      return count;
    });
  }

  override clear(callback?: Callback): void {
    this.#run(callback, async (view) => {
      await view.deleteRange(all());
    });
  }

  /** `expires` is a string in a session that was read with `get` or `all`. */
  #remainingMs(session: SessionData): number {
    const expires = session.cookie?.expires;
    return expires ? new Date(expires).getTime() - Date.now() : this.#ttlMs;
  }

  #run<Result>(callback: Callback<Result> | undefined, operation: (view: Braid) => Promise<Result>): void {
    callbackify<Result>(() => this.#view.then(operation))(callback ?? warnOfFailure);
  }
}
