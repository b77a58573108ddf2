/** HTTP requests of the drill. Each has its own connection, so that none can meet a server that closes an idle one. */
import { once } from 'node:events';
import { type IncomingMessage, request } from 'node:http';
import { text } from 'node:stream/consumers';
import { PATIENCE_MS } from '../run/waiting.ts';

/** Sends a GET, or a PUT if there is a body. */
export async function open(url: string, body?: object, signal?: AbortSignal): Promise<IncomingMessage> {
  const sent = request(url, { method: body === undefined ? 'GET' : 'PUT', agent: false, ...(signal && { signal }) });
  // An error after the head of the response also ends its body, where the caller sees it.
  sent.on('error', () => undefined).end(JSON.stringify(body));
  return ((await once(sent, 'response')) as [IncomingMessage])[0];
}

/** Returns the body. @throws Error unless the status is 200 */
export async function call(url: string, body?: object): Promise<string> {
  const response = await open(url, body, AbortSignal.timeout(2 * PATIENCE_MS));
  const answer = await text(response);
  if (response.statusCode !== 200) {
    throw new Error(`${response.statusCode} ${answer}`);
  }
  return answer;
}
