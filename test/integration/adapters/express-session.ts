/** The session store within real Express applications. */
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { promisify } from 'node:util';
import express from 'express';
import session, { type SessionData } from 'express-session';
import { expect, onTestFinished, test } from 'vitest';
import { BraidStore } from '../../../src/adapters/express-session.ts';
import { all } from '../../../src/index.ts';
import { failing, HOUR_MS, hoursLeft, type Setting } from './setting.ts';

declare module 'express-session' {
  interface SessionData {
    user?: string;
  }
}

/** Returns the URL of the application. */
async function startApp(db: Setting['db']): Promise<string> {
  const cookie = { maxAge: 5 * HOUR_MS };
  const server = express()
    .use(session({ store: new BraidStore(db), secret: 'test', resave: false, saveUninitialized: false, cookie }))
    .get('/login/:user', (request, response) => {
      request.session.user = request.params.user;
      response.send('welcome');
    })
    .get('/user', (request, response) => void response.send(request.session.user ?? 'nobody'))
    .get('/save', (request, response) => void request.session.save(() => response.send('saved')))
    .get('/logout', (request, response) => void request.session.destroy(() => response.send('bye')))
    .listen(0, '127.0.0.1');
  onTestFinished(() => server.close().closeAllConnections());
  await once(server, 'listening');
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** Returns a browser that keeps its cookie. It returns the text of a page, or the status of a failure. */
function browser(): (url: string) => Promise<string | number> {
  let cookie = '';
  return async (url) => {
    const response = await fetch(url, { headers: { cookie, connection: 'close' } });
    cookie = response.headers.get('set-cookie')?.split(';')[0] ?? cookie;
    const text = await response.text();
    return response.ok ? text : response.status;
  };
}

const expiringIn = (hours: number, user: string): SessionData => ({
  cookie: { originalMaxAge: null, expires: new Date(Date.now() + hours * HOUR_MS) },
  user,
});

const withPromises = (store: BraidStore) => ({
  get: promisify(store.get.bind(store)),
  set: promisify(store.set.bind(store)),
  touch: promisify(store.touch.bind(store)),
  all: promisify(store.all.bind(store)),
  length: promisify(store.length.bind(store)),
  clear: promisify(store.clear.bind(store)),
});

export function sessionTests(setting: Setting): void {
  test('a request renews the session for the lifetime of its cookie', async () => {
    const { db } = setting;
    const [app, visit] = [await startApp(db), browser()];
    await visit(`${app}/login/ann`);
    const key = (await db.scan(all()).toArray())[0]?.key as string;
    expect(await hoursLeft(db, key)).toBe(5);
    await db.touch(key, HOUR_MS);
    expect(await visit(`${app}/user`)).toBe('ann');
    expect(await hoursLeft(db, key)).toBe(5);
  });

  test('saving a session whose TTL has outlived its stored cookie keeps it', async () => {
    const { db } = setting;
    const [app, visit] = [await startApp(db), browser()];
    await visit(`${app}/login/ann`);
    const key = (await db.scan(all()).toArray())[0]?.key as string;
    await db.update(key, (text) => text?.replace(/"expires":"\d{4}-\d\d-\d\d/, '"expires":"2000-01-01'));
    expect([await visit(`${app}/save`), await visit(`${app}/user`)]).toEqual(['saved', 'ann']);
  });

  test('saving a session keeps the expiry of its last touch', async () => {
    const store = withPromises(new BraidStore(setting.db));
    await store.set('a', expiringIn(1, 'ann'));
    await store.touch('a', expiringIn(3, 'ann'));
    await store.set('a', (await store.get('a')) as SessionData);
    expect(await hoursLeft(setting.db, 'session/a')).toBe(3);
  });

  test('a touch does not undo a concurrent write of another client', async () => {
    const [first, second] = [withPromises(new BraidStore(setting.db)), withPromises(new BraidStore(setting.other))];
    for (let i = 0; i < 20; i++) {
      await Promise.all([first.touch('a', expiringIn(2, 'old')), second.set('a', expiringIn(1, `${i}`))]);
      expect(await first.get('a')).toMatchObject({ user: `${i}` });
    }
  });

  test('set stores the session as it was at the call', async () => {
    const store = withPromises(new BraidStore(setting.db));
    const data = expiringIn(1, 'ann');
    const written = store.set('a', data);
    data.user = 'bob';
    await written;
    expect(await store.get('a')).toMatchObject({ user: 'ann' });
  });

  test('touch neither overwrites a session nor restores one', async () => {
    const store = withPromises(new BraidStore(setting.db));
    await store.set('a', expiringIn(1, 'new'));
    await store.touch('a', expiringIn(2, 'old'));
    await store.touch('destroyed', expiringIn(2, 'old'));
    expect([await store.get('a'), await store.get('destroyed')]).toMatchObject([{ user: 'new' }, null]);
    await store.touch('a', expiringIn(-1, 'old'));
    expect(await store.get('a')).toBeNull();
  });

  test('lists, counts and clears the live sessions of its prefix', async () => {
    const store = withPromises(new BraidStore(setting.db, { prefix: 's/', ttlMs: 3 * HOUR_MS }));
    const withoutExpiry = { cookie: { originalMaxAge: null } };
    await setting.db.put('outside', 'kept');
    await store.set('a', withoutExpiry);
    await store.set('expired', expiringIn(-1, 'bob'));
    expect(await hoursLeft(setting.db, 's/a')).toBe(3);
    expect([await store.all(), await store.length()]).toEqual([{ a: withoutExpiry }, 1]);
    await store.clear();
    expect([await store.length(), await setting.db.get('outside')]).toEqual([0, 'kept']);
  });

  test('a failed read fails the request instead of logging the user out', async () => {
    const visit = browser();
    await visit(`${await startApp(setting.db)}/login/ann`);
    expect(await visit(`${await startApp(failing(setting.db))}/user`)).toBe(500);
  });

  test('two applications share a session through a crash and restart of the store', async () => {
    const [first, second, visit] = [await startApp(setting.db), await startApp(setting.other), browser()];
    await visit(`${first}/login/ann`);
    const [store] = setting.cluster.stores;
    await store?.kill();
    const [duringOutage] = await Promise.all([visit(`${second}/user`), store?.start()]);
    expect([duringOutage, await visit(`${first}/user`)]).toEqual(['ann', 'ann']);
    await visit(`${second}/logout`);
    expect(await visit(`${first}/user`)).toBe('nobody');
  });
}
