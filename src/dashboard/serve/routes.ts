/** What the port of the dashboard answers. No request can throw into the process that it shares with placement. */
import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http';
import { briefOf } from '../../client/core/errors.ts';
import { END_OF_KEYS, type ViewAnswer, type Visitor } from '../model.ts';
import type { Observer } from '../observe/observer.ts';
import { type AccessRules, admit, dataRefusalOf } from './access.ts';
import type { Asset } from './assets.ts';
import type { CommandCalls } from './command-calls.ts';
import type { KeyBrowser } from './key-browser.ts';
import { Refusal } from './refusal.ts';

export interface Site {
  readonly assets: ReadonlyMap<string, Asset>;
  readonly observer: Observer;
  readonly keys: KeyBrowser;
  readonly commands: CommandCalls;
  readonly access: AccessRules;
  readonly pd: string;
}

const HEADERS = {
  'content-security-policy': "default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
  'x-content-type-options': 'nosniff',
  'referrer-policy': 'no-referrer',
  'cache-control': 'no-store',
} as const;

/** A page that is this far behind, its first frame aside, is dropped; it connects again and begins anew. */
const BACKLOG_BYTES_MAX = 4 * 1024 * 1024;

function sendJson(response: ServerResponse, value: unknown, status = 200): void {
  response.writeHead(status, { ...HEADERS, 'content-type': 'application/json' }).end(JSON.stringify(value));
}

function sendAsset(request: IncomingMessage, response: ServerResponse, asset: Asset): void {
  const isGzip = /\bgzip\b/.test(String(request.headers['accept-encoding']));
  response.writeHead(200, {
    ...HEADERS,
    'content-type': asset.contentType,
    ...(isGzip ? { 'content-encoding': 'gzip' } : {}),
  });
  response.end(isGzip ? asset.gzipped : asset.plain);
}

function sendFrames(response: ServerResponse, observer: Observer): void {
  response.writeHead(200, { ...HEADERS, 'content-type': 'text/event-stream', 'x-accel-buffering': 'no' });
  let limit: number | undefined;
  const stop = observer.watch((frame) => {
    limit ??= Buffer.byteLength(frame) + BACKLOG_BYTES_MAX;
    if (response.writableLength > limit) {
      response.destroy();
    } else {
      response.write(`data: ${frame}\n\n`);
    }
  });
  response.once('close', stop);
}

/** A browser shows its certificate whichever site asks, but lets no foreign site set a header. */
function requireOwnPage(request: IncomingMessage, what: string): void {
  if (request.headers['x-braid-dashboard'] === undefined) {
    throw new Refusal(403, `${what} need the header X-Braid-Dashboard.`);
  }
}

async function answer(site: Site, request: IncomingMessage, response: ServerResponse): Promise<void> {
  const [path = '', query] = (request.url ?? '').split(/\?(.*)/s);
  const asset = site.assets.get(path);
  if (asset !== undefined) {
    return sendAsset(request, response, asset);
  }
  const actor = admit(request, site.access);
  const values = Object.fromEntries(new URLSearchParams(query));
  const [, what, name = ''] = /^\/api\/(\w+)(?:\/([\w,]+))?$/.exec(path) ?? [];
  const periodMs = Number(values['periodMs']) || Infinity;
  switch (`${request.method} ${what}`) {
    case 'GET visitor': {
      const visitor: Visitor = {
        mayAct: actor !== undefined,
        dataRefusal: dataRefusalOf(request, site.access, actor),
        takesToken: site.access.token !== undefined,
        pd: site.pd,
      };
      return sendJson(response, visitor);
    }
    case 'GET live':
      return sendFrames(response, site.observer);
    case 'GET heat': {
      const { start = '', end = END_OF_KEYS, measure = '' } = values;
      return sendJson(response, site.observer.heat({ start, end }, periodMs, measure));
    }
    case 'GET keys':
    case 'GET entry': {
      const refusal = dataRefusalOf(request, site.access, actor);
      if (refusal !== undefined) {
        throw new Refusal(403, refusal);
      }
      requireOwnPage(request, 'Reads of keys and values');
      const { prefix = '', after = '', key = '' } = values;
      return sendJson(response, await (what === 'keys' ? site.keys.page(prefix, after) : site.keys.entry(key)));
    }
    case 'GET view': {
      const outputs = await Promise.all(
        [...new Set(name.split(','))].map(async (look) => site.commands.look(look, values)),
      );
      return sendJson(response, { outputs, ...site.observer.about(values, periodMs) } satisfies ViewAnswer);
    }
    case 'POST plan':
    case 'POST act':
      if (actor === undefined) {
        throw new Refusal(403, 'Read-only: actions need the token, or a client certificate with the role admin.');
      }
      requireOwnPage(request, 'Actions');
      return sendJson(response, await site.commands.act(name, values, actor, what === 'plan'));
    default:
      throw new Refusal(404, 'There is no such page; the dashboard is at /.');
  }
}

export const routes =
  (site: Site): RequestListener =>
  (request, response) => {
    request.resume();
    answer(site, request, response).catch((error: unknown) => {
      if (response.headersSent) {
        response.destroy();
      } else if (error instanceof Refusal) {
        sendJson(response, { error: error.message }, error.status);
      } else {
        sendJson(response, { error: briefOf(error) }, 500);
      }
    });
  };
