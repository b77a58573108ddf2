/** What a port of calls answers over HTTP/1.1. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { type Page, type PageHandler, textPage } from '../../env/net.ts';

const notForBrowsers: PageHandler = () =>
  textPage('This braid port serves gRPC, not web pages. Use the "braid" command or a client library.', 404);

export function servePages(
  handler: PageHandler = notForBrowsers,
): (request: IncomingMessage, response: ServerResponse) => void {
  return (request, response) => {
    const method = request.method ?? 'GET';
    let page: Page;
    try {
      page = handler({
        method,
        target: request.url ?? '/',
        host: 'encrypted' in request.socket ? undefined : request.headers.host,
      });
    } catch (cause) {
      page = textPage(cause instanceof Error ? cause.message : String(cause), 500);
    }
    response.writeHead(page.status ?? 200, {
      'content-type': page.contentType,
      'cache-control': 'no-store',
      ...(page.location === undefined ? {} : { location: page.location }),
    });
    // What came with the request is of no interest, but it has to be read before the connection can be used again.
    request.resume();
    if (typeof page.body === 'string' || method === 'HEAD') {
      response.end(typeof page.body === 'string' ? page.body : undefined);
    } else {
      // A reader that goes away early is its own business.
      pipeline(Readable.from(page.body, { objectMode: false }), response).catch(() => undefined);
    }
  };
}

/** A whole answer for a connection that is closed with it. */
export function lastWords(status: string, text: string): string {
  const length = Buffer.byteLength(text) + 1;
  return `HTTP/1.1 ${status}\r\ncontent-type: text/plain; charset=utf-8\r\ncontent-length: ${length}\r\nconnection: close\r\n\r\n${text}\n`;
}
