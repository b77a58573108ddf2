/** Store port, called by other stores; domain messages with hand-written codecs. */
import type { PeerMessage } from '../../codec/peer-message.ts';
import {
  type SnapshotPart,
  beginsWithChunk,
  decodeFrame,
  decodeSnapshotPart,
  encodeDataChunkParts,
  encodeFrame,
  encodeSnapshotPart,
} from '../../codec/peer-wire.ts';
import { PeerDefinition, type RaftAck, type SnapshotReply } from '../../gen/braid/peer/v1/peer.ts';
import { checksummed } from '../checksummed.ts';
import { type MessageCodec, type Method, type MethodsOf, methodsOf } from '../method.ts';

const generated: MethodsOf<typeof PeerDefinition> = methodsOf(PeerDefinition);

const checkedPart: MessageCodec<SnapshotPart> = checksummed({ encode: encodeSnapshotPart, decode: decodeSnapshotPart });

const partsOf = (part: SnapshotPart): readonly Uint8Array[] =>
  part.type === 'chunk' && part.chunk.type === 'data' ? encodeDataChunkParts(part.chunk) : [checkedPart.encode(part)];

/** A chunk needs no second checksum. The receiver compares its payload with its digest, and each other field with its own count. */
const snapshotParts: MessageCodec<SnapshotPart> = {
  encode: (part) => Buffer.concat(partsOf(part)),
  encodeParts: partsOf,
  decode(bytes) {
    const part = beginsWithChunk(bytes) ? decodeSnapshotPart(bytes) : undefined;
    return part?.type === 'chunk' ? part : checkedPart.decode(bytes);
  },
};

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
    request: snapshotParts,
    reply: checksummed(generated.snapshot.reply),
  },
};
