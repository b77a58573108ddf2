/** Lets a follower pass timestamp streams on to the leader, for TiKV's clients that spread them over all members. */
import { MIB } from '../../base/units.ts';
import { type ByteStream, type Net, RpcStatus, type ServiceTable, type StreamHandler } from '../../env/net.ts';
import { pdMethods } from '../../rpc/services/pd.ts';
import { FORWARDED_HOST } from './context.ts';

const UNSENT_BYTES_MAX: number = MIB;

function pipe(from: ByteStream, to: ByteStream): void {
  from.onMessage = (message) => {
    if (!to.send(message) && to.bufferedBytes > UNSENT_BYTES_MAX) {
      from.cancel(RpcStatus.RESOURCE_EXHAUSTED, 'too many unanswered timestamp requests on one stream');
    }
  };
}

/**
 * A stream goes to the leader that this member knows, never to the host that the client names. It is not passed on a second time.
 * @param otherLeader returns the address of the leader, unless there is none or it is this member
 */
export function withTsoProxy(table: ServiceTable, net: Net, otherLeader: () => string | undefined): ServiceTable {
  const { path } = pdMethods.tso;
  const own = table.stream.get(path) as StreamHandler;
  const serve: StreamHandler = (stream, call) => {
    const address = (call.metadata[FORWARDED_HOST] ?? '') === '' ? undefined : otherLeader();
    if (address === undefined) {
      return own(stream, call);
    }
    const channel = net.dial(address);
    const leader = channel.stream(path);
    pipe(stream, leader);
    pipe(leader, stream);
    leader.onEnd = ({ status, message }) => (status === RpcStatus.OK ? stream.end() : stream.cancel(status, message));
    stream.onHalfClose = () => leader.end();
    stream.onEnd = () => {
      leader.cancel(RpcStatus.CANCELLED, 'the client has gone');
      channel.close();
    };
  };
  return { ...table, stream: new Map(table.stream).set(path, serve) };
}
