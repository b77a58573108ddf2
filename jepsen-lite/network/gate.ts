/** Lets a test decide about each message that a client sends. */
import type { Channel } from '../../src/env/net.ts';

/** A message that `maySend` refuses is dropped, and the client is not told. */
export const gated = (channel: Channel, maySend: () => boolean): Channel => ({
  address: channel.address,
  close: () => channel.close(),
  unary: (...args) => (maySend() ? channel.unary(...args) : new Promise(() => undefined)),
  stream: (...args) => {
    const stream = channel.stream(...args);
    const send = stream.send.bind(stream);
    stream.send = (message) => !maySend() || send(message);
    return stream;
  },
});
