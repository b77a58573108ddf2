/** The HTTP interface of the shop. */
import { once } from 'node:events';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import { BraidError } from 'braidkv';
import { z } from 'zod';
import { Order, type Shop, User } from './shop.ts';

const Query = z.object({
  limit: z.coerce.number().max(100).default(10),
  cursor: z.string().optional(),
  since: z.coerce.date().optional(),
});

async function bodyOf(request: IncomingMessage): Promise<unknown> {
  let text = '';
  for await (const chunk of request.setEncoding('utf8')) if (text.length < 65_536) text += chunk;
  return JSON.parse(text);
}

async function route(shop: Shop, request: IncomingMessage, response: ServerResponse): Promise<[number, unknown?]> {
  const url = new URL(request.url ?? '/', 'http://shop');
  const [, user = '', part = '', id = ''] = /^\/users\/([\w-]+)(\/orders\/?|\/live)?([\w-]*)$/.exec(url.pathname) ?? [];
  switch (user && `${request.method} ${part}${id && 'ID'}`) {
    case 'PUT ':
      return (await shop.saveUser(user, User.strip().parse(await bodyOf(request)))) ? [200, { id: user }] : [409];
    case 'PUT /orders/ID': {
      const date = await shop.placeOrder(user, id, Order.strip().parse(await bodyOf(request)));
      return date ? [200, { id, date }] : [404];
    }
    case 'GET /orders':
      return [200, await shop.listOrders(user, Query.parse(Object.fromEntries(url.searchParams)))];
    case 'GET /live': {
      const closed = new AbortController();
      response.on('close', () => closed.abort()).writeHead(200, { 'content-type': 'text/event-stream' }).flushHeaders();
      for await (const change of shop.watchBalance(user, closed.signal)) {
        const isSent = change.type !== 'put' || response.write(`data: ${change.value}\n\n`);
        if (!isSent) await once(response, 'drain', { signal: closed.signal });
      }
      return [200];
    }
    default:
      return [404];
  }
}

function failure(error: Error): [number, unknown] {
  const isInput = error instanceof BraidError ? error.code === 'InvalidArgument' : /Zod|Syntax/.test(error.name);
  return [isInput ? 400 : 503, { error: error.message }];
}

export const serve = (shop: Shop) =>
  createServer(async (request, response) => {
    const [status, body] = await route(shop, request, response).catch(failure);
    if (response.headersSent) response.end();
    else response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body ?? {}));
  });
