/** Store port, called by other stores; domain messages with hand-written codecs. */
import type { PeerMessage } from '../../codec/peer-message.ts';
import {
  type SnapshotPart,
  decodeFrame,
  decodeSnapshotPart,
  encodeFrame,
  encodeSnapshotPart,
} from '../../codec/peer-wire.ts';
import { PeerDefinition, type RaftAck, type SnapshotReply } from '../../gen/braid/peer/v1/peer.ts';
import { checksummed } from '../checksummed.ts';
import { type Method, type MethodsOf, methodsOf } from '../method.ts';

const generated: MethodsOf<typeof PeerDefinition> = methodsOf(PeerDefinition);

export const peerMethods: {
  readonly raftStream: Method<readonly PeerMessage[], RaftAck, 'bidi'>;
  readonly snapshot: Method<SnapshotPart, SnapshotReply, 'bidi'>;
} = {
  raftStream: {
    ...generated.raftStream,
    request: checksummed<readonly PeerMessage[]>({ encode: encodeFrame, decode: decodeFrame }, encodeFrame),
    reply: checksummed(generated.raftStream.reply),
  },
  snapshot: {
    ...generated.snapshot,
    request: checksummed({ encode: encodeSnapshotPart, decode: decodeSnapshotPart }),
    reply: checksummed(generated.snapshot.reply),
  },
};
