/** Lets a test take single messages out of a client's streams, like a network that holds them back after their connection has broken. */
import { type Net, RpcStatus } from '../../src/env/net.ts';

export interface Intercepted {
  readonly address: string;
  readonly message: Uint8Array;
  /** Sends the message to its server, and discards the reply. It works even after the client has closed its connection. */
  readonly deliver: () => void;
  readonly breakStream: () => void;
}

/** @param intercept returns true if the message is not to be sent on its stream */
export const interceptSends = (net: Net, method: string, intercept: (sent: Intercepted) => boolean): Net => ({
  ...net,
  dial: (address) => {
    const channel = net.dial(address);
    const open = channel.stream.bind(channel);
    channel.stream = (path, options) => {
      const stream = open(path, options);
      const send = stream.send.bind(stream);
      const breakStream = (): void => stream.cancel(RpcStatus.UNAVAILABLE, 'connection reset');
      stream.send = (message) => {
        const deliver = (): void => {
          const own = net.dial(address);
          const late = own.stream(path);
          late.onMessage = late.onEnd = () => own.close();
          late.send(message);
        };
        return (path === method && intercept({ address, message, deliver, breakStream })) || send(message);
      };
      return stream;
    };
    return channel;
  },
});
