/** The methods of all protocol files, and a way to try each. */
import { readdirSync, readFileSync } from 'node:fs';
import { type Channel, RpcStatus } from '../../src/env/net.ts';

const PROTO = new URL('../../proto/', import.meta.url);
export const METHODS: readonly string[] = readdirSync(PROTO, { recursive: true, encoding: 'utf8' })
  .filter((path) => path.endsWith('.proto'))
  .map((path) => readFileSync(new URL(path, PROTO), 'utf8'))
  .flatMap((text) =>
    [...text.matchAll(/^service (\w+) \{([\s\S]*?)^\}/gm)].flatMap(([, service, body = '']) =>
      [...body.matchAll(/^\s*rpc (\w+)/gm)].map(
        ([, name]) => `/${/^package (.+);/m.exec(text)?.[1]}.${service}/${name}`,
      ),
    ),
  );

/** With a message that cannot be decoded: a call that is let in changes nothing. On the wire every call is a stream. */
export function statusOf(channel: Channel, path: string, isDirect = false): Promise<number> {
  return new Promise((resolve) => {
    const stream = channel.stream(path, { isDirect });
    stream.onMessage = () => stream.cancel(RpcStatus.CANCELLED, 'it answers');
    stream.onEnd = ({ status }) => resolve(status);
    stream.send(Uint8Array.of(0xff));
    stream.end();
  });
}
