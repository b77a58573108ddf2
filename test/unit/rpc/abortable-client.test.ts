import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { credentials } from '@grpc/grpc-js';
import { expect, onTestFinished, test } from 'vitest';
import { AbortableClient } from '../../../src/rpc/grpc/abortable-client.ts';

test.each([
  ['HTTP/2', credentials.createInsecure()],
  ['TLS', credentials.createSsl()],
])('closing a client ends a connection whose %s handshake gets no answer', async (_, security) => {
  const server = createServer().listen(0, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  const client = new AbortableClient(`127.0.0.1:${(server.address() as AddressInfo).port}`, security, {
    'grpc.use_local_subchannel_pool': 1,
    'grpc.enable_http_proxy': 0,
    'grpc.ssl_target_name_override': 'braid',
  });
  client.getChannel().getConnectivityState(true);
  const [socket] = (await once(server, 'connection')) as [Socket];
  await once(socket, 'data');
  client.close();
  await once(socket.resume(), 'close');
  expect(socket.readableEnded).toBe(true);
});
