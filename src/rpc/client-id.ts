/** A client names itself in every call to a store, so that the store can treat all of its connections as one caller. */
import type { Channel } from '../env/net.ts';

export const CLIENT_ID_METADATA = 'braid-client';
/** A client sets this when it asks PD for a store's address because it cannot connect to that store. */
export const UNREACHABLE_METADATA = 'braid-unreachable';
/** A PD member holds a `GetMembers` call with this key until it serves as the leader, for a limited time. */
export const AWAIT_LEADER_METADATA = 'braid-await-leader';

const PROGRAM_CHARS_MAX = 30;
const HOST_CHARS_MAX = 45;

export interface ClientProcess {
  readonly program: string;
  readonly host: string;
  readonly pid: number;
}

const printable = (text: string, charsMax: number): string => text.slice(0, charsMax).replace(/[^!-~]/g, '_');

/**
 * Returns `NAME@HOST:PID#NONCE`, or `NAME#NONCE` if the process is unknown, in at most 96 printable ASCII characters.
 * @param nonce a random 32-bit number, which tells the clients of one process apart
 */
export function formatClientId(name: string, origin: ClientProcess | undefined, nonce: number): string {
  const where = origin === undefined ? '' : `@${printable(origin.host, HOST_CHARS_MAX)}:${origin.pid}`;
  return `${printable(name, PROGRAM_CHARS_MAX)}${where}#${nonce.toString(16).padStart(8, '0')}`;
}

/** Returns a channel that adds the id to each of its calls and streams. */
export function withClientId(channel: Channel, id: string): Channel {
  const own = { [CLIENT_ID_METADATA]: id };
  return {
    address: channel.address,
    unary: (method, request, call) =>
      channel.unary(method, request, { ...call, metadata: { ...call.metadata, ...own } }),
    stream: (method, options) => channel.stream(method, { ...options, metadata: { ...options?.metadata, ...own } }),
    close: () => channel.close(),
  };
}
