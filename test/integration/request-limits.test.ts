/** A store with a small heap and few file descriptors refuses what is too much for it and keeps serving. */
import { spawnSync } from 'node:child_process';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { MIB } from '../../src/base/units.ts';
import type { StreamEnd } from '../../src/env/net.ts';
import { type Braid, connect } from '../../src/index.ts';
import { createGrpcNet } from '../../src/rpc/grpc/grpc-net.ts';
import { TestCluster } from './cluster.ts';

const hasPrlimit = spawnSync('prlimit', ['--version']).status === 0;
let cluster: TestCluster;
let db: Braid;

beforeAll(async () => {
  cluster = await TestCluster.start({ stores: 1, pdSettings: ['placement.max-replicas=1'] });
  await cluster.store(1).stop();
  await cluster.store(1).start({
    env: { NODE_OPTIONS: '--max-old-space-size=512' },
    ...(hasPrlimit ? { launcher: ['prlimit', '--nofile=128'] } : {}),
  });
  db = await cluster.client({ timeoutMs: 60_000 });
  await db.put('k', 'v');
});

afterAll(() => cluster[Symbol.asyncDispose]());

const emptyFields = (field: number, bytes: number) => Buffer.alloc(bytes, Uint8Array.of((field << 3) | 2, 0));

test('128 MiB of empty commands, keys or operations are refused', async () => {
  const net = createGrpcNet();
  onTestFinished(() => net.close(0));
  const channel = net.dial(cluster.store(1).address);
  const stream = channel.stream('/tikvpb.Tikv/BatchCommands', { isDirect: true });
  stream.send(emptyFields(1, 128 * MIB));
  const end = await new Promise<StreamEnd>((resolve) => {
    stream.onEnd = resolve;
  });
  expect(end.message).toMatch(/more than 131072 commands/);
  for (const method of ['/tikvpb.Tikv/RawBatchPut', '/braid.data.v1.Data/Write']) {
    await expect(channel.unary(method, emptyFields(2, 16 * MIB), { timeoutMs: 60_000 })).rejects.toThrow(
      /more than 524288 fields/,
    );
  }
  expect(await db.has('k')).toBe(true);
});

// The limit of open files is set with a Linux tool.
test.runIf(hasPrlimit)('leaked clients are refused before the database runs out of file descriptors', async () => {
  const failures: string[] = [];
  for (let i = 0; i < 70; i++) {
    const leaked = await connect({ pd: cluster.pdAddress, timeoutMs: failures.length === 0 ? 3_000 : 50 });
    onTestFinished(() => leaked.destroy());
    await leaked.get('k').catch((error: unknown) => failures.push(String(error)));
  }
  expect(failures[0]).toMatch(/limit of 48 connections/);
  for (let i = 0; i < 40; i++) {
    await db.put(`large/${i}`, new Uint8Array(2 * MIB));
  }
  expect(await cluster.store(1).page('/status')).toMatchObject({ serving: true, storageError: null });
});
