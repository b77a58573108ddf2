/**
 * Sends PD's state to another member. A large state travels in pieces, each with its own deadline, so a transfer fails only when it
 * stops making progress.
 */
import { concatBytes } from '../../../base/bytes.ts';
import { KIB, MIB } from '../../../base/units.ts';
import type { GroupFrame } from '../../../codec/peer-wire.ts';
import type { Clock } from '../../../env/clock.ts';
import { type CallOptions, type Channel, RpcError, RpcStatus } from '../../../env/net.ts';
import type { SnapshotPiece } from '../../../gen/braid/pd/v1/pd.ts';
import { unaryCall } from '../../../rpc/call.ts';
import { decodeMessage } from '../../../rpc/method.ts';
import { groupMethods } from '../../../rpc/services/group.ts';

export const PIECE_BYTES: number = 256 * KIB;
/** Each piece costs a round trip, so pieces double up to this size while they take less than {@link QUICK_PIECE_MS}. */
const PIECE_BYTES_MAX: number = 4 * MIB;
const QUICK_PIECE_MS = 2_000;
const PIECE_TIMEOUT_MS = 60_000;
/** A port accepts no larger request either. */
const STATE_BYTES_MAX: number = 256 * MIB;

const { installSnapshot, installSnapshotPiece } = groupMethods;

export async function sendSnapshotFrame(
  channel: Pick<Channel, 'unary'>,
  frame: GroupFrame,
  metadata: NonNullable<CallOptions['metadata']>,
  clock: Pick<Clock, 'monoMs'>,
): Promise<void> {
  const bytes = installSnapshot.request.encode(frame);
  if (bytes.length <= PIECE_BYTES) {
    await channel.unary(installSnapshot.path, bytes, { timeoutMs: PIECE_TIMEOUT_MS, metadata });
    return;
  }
  for (let offset = 0, size = PIECE_BYTES; offset < bytes.length;) {
    const startedMs = clock.monoMs();
    const piece = { offset, totalBytes: bytes.length, data: bytes.subarray(offset, offset + size) };
    await unaryCall(channel, installSnapshotPiece, piece, { timeoutMs: PIECE_TIMEOUT_MS, metadata });
    offset += size;
    size =
      clock.monoMs() - startedMs < QUICK_PIECE_MS
        ? Math.min(2 * size, PIECE_BYTES_MAX)
        : Math.max(size / 2, PIECE_BYTES);
  }
}

/** Collects one transfer at a time. A first piece replaces an unfinished transfer, whose sender has given up or no longer leads. */
export class SnapshotAssembler {
  #transfer: { readonly memberId: number; readonly pieces: Uint8Array[]; bytes: number } | undefined;

  /** Returns the frame after its last piece. The checksum of the frame covers all pieces. */
  add(memberId: number, { offset, totalBytes, data }: SnapshotPiece): GroupFrame | undefined {
    if (totalBytes > STATE_BYTES_MAX) {
      const message = `the snapshot has ${totalBytes} bytes, but the limit is ${STATE_BYTES_MAX}`;
      throw new RpcError(RpcStatus.RESOURCE_EXHAUSTED, message);
    }
    if (offset === 0) {
      this.#transfer = { memberId, pieces: [], bytes: 0 };
    }
    const transfer = this.#transfer;
    if (transfer?.memberId !== memberId || transfer.bytes !== offset) {
      throw new RpcError(RpcStatus.ABORTED, 'this piece does not continue the snapshot that is being received');
    }
    transfer.pieces.push(data);
    transfer.bytes += data.length;
    if (transfer.bytes < totalBytes) {
      return undefined;
    }
    this.#transfer = undefined;
    return decodeMessage(installSnapshot.request, concatBytes(...transfer.pieces), installSnapshotPiece.path);
  }
}
