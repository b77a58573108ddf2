import { expect, test } from 'vitest';
import type { GroupFrame } from '../../../src/codec/peer-wire.ts';
import { type Channel, RpcError, RpcStatus } from '../../../src/env/net.ts';
import { newMessage } from '../../../src/raft/message.ts';
import { MsgType } from '../../../src/raft/types.ts';
import { groupMethods } from '../../../src/rpc/services/group.ts';
import {
  PIECE_BYTES,
  SnapshotAssembler,
  sendSnapshotFrame,
} from '../../../src/server/pd/replication/snapshot-pieces.ts';

const { installSnapshot, installSnapshotPiece } = groupMethods;

/** The transfer does not look into the frame, so any large message serves. */
function frameOf(bytes: number): GroupFrame {
  const context = Uint8Array.from({ length: bytes }, (_, i) => i % 251);
  return { messages: [{ ...newMessage(MsgType.Heartbeat, 2, 1, 1), context }], sender: undefined };
}

/** A member on a link of the given speed. A call fails if its bytes take longer than its deadline. */
function member({ bytesPerMs = Infinity } = {}) {
  const assembler = new SnapshotAssembler();
  const received: GroupFrame[] = [];
  const paths: string[] = [];
  let nowMs = 0;
  const unary: Channel['unary'] = async (path, bytes, { timeoutMs }) => {
    paths.push(path);
    if (bytes.length / bytesPerMs > timeoutMs) {
      throw new RpcError(RpcStatus.DEADLINE_EXCEEDED, 'too slow');
    }
    nowMs += 300 + bytes.length / bytesPerMs;
    const frame =
      path === installSnapshot.path
        ? installSnapshot.request.decode(bytes)
        : assembler.add(1, installSnapshotPiece.request.decode(bytes));
    received.push(...(frame === undefined ? [] : [frame]));
    return new Uint8Array(0);
  };
  const expectReceived = (frame: GroupFrame): void => {
    const hex = (one: GroupFrame) => Buffer.from(installSnapshot.request.encode(one)).toString('hex');
    expect(received.map((one) => hex(one) === hex(frame))).toEqual([true]);
  };
  return { unary, paths, expectReceived, monoMs: () => nowMs };
}

test('a large state arrives over a link on which it takes several deadlines', async () => {
  const [to, frame] = [member({ bytesPerMs: 5 }), frameOf(4.5 * PIECE_BYTES)];
  await sendSnapshotFrame(to, frame, {}, to);
  to.expectReceived(frame);
  expect(to.paths).toEqual(Array.from({ length: 5 }, () => installSnapshotPiece.path));
});

test('pieces grow on a fast link, so that a distant member needs few round trips', async () => {
  const [to, frame] = [member(), frameOf(6.5 * PIECE_BYTES)];
  await sendSnapshotFrame(to, frame, {}, to);
  to.expectReceived(frame);
  expect(to.paths).toHaveLength(3);
});

test('a transfer without progress fails at its first piece', async () => {
  const to = member({ bytesPerMs: 0 });
  await expect(sendSnapshotFrame(to, frameOf(4.5 * PIECE_BYTES), {}, to)).rejects.toThrow('too slow');
  expect(to.paths).toHaveLength(1);
});

test('a small state travels in one call', async () => {
  const [to, frame] = [member(), frameOf(100)];
  await sendSnapshotFrame(to, frame, {}, to);
  to.expectReceived(frame);
  expect(to.paths).toEqual([installSnapshot.path]);
});

test('pieces out of order, of another member, corrupt or beyond the limit are refused', () => {
  const assembler = new SnapshotAssembler();
  const bytes = installSnapshot.request.encode(frameOf(100));
  const piece = (offset: number, end?: number) => ({
    offset,
    totalBytes: bytes.length,
    data: bytes.slice(offset, end),
  });
  expect(assembler.add(1, piece(0, 50))).toBeUndefined();
  expect(() => assembler.add(2, piece(50))).toThrow('does not continue');
  expect(() => assembler.add(1, piece(51))).toThrow('does not continue');
  expect(() =>
    assembler.add(1, { ...piece(50), data: piece(50).data.map((byte, i) => byte ^ Number(i === 3)) }),
  ).toThrow('checksum');
  expect(() => assembler.add(1, { ...piece(0), totalBytes: 2 ** 30 })).toThrow('the limit is');
});
