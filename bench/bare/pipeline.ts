/** The bare pipeline as a target: the ceiling for puts with these libraries on this machine. */
import { join } from 'node:path';
import { bundled } from '../../scripts/bundled-program.ts';
import { MIB } from '../../src/base/units.ts';
import type { BenchTarget } from '../../src/cli/bench/workload.ts';
import { createGrpcNet } from '../../src/rpc/grpc/grpc-net.ts';
import { BenchChild, stopAll } from '../child-process.ts';
import { encodePuts, type Put } from './frames.ts';
import { linkTo } from './link.ts';

/** Several frames are under way then, so that the processes work at the same time. */
const FRAME_PUTS_MAX = 128;
const FRAME_BYTES_MAX: number = MIB;

/** The puts of one turn of the event loop share a write. */
export function batching(write: (puts: readonly Put[]) => Promise<void>): BenchTarget['put'] {
  let open: { readonly puts: Put[]; readonly answered: Promise<void> } | undefined;
  return (key, value) => {
    if (open === undefined || open.puts.length >= Math.min(FRAME_PUTS_MAX, FRAME_BYTES_MAX / value.length)) {
      const puts: Put[] = [];
      const answered = new Promise<void>((resolve) => {
        setImmediate(() => {
          open = undefined;
          resolve(write(puts));
        });
      });
      open = { puts, answered };
    }
    open.puts.push([key, value]);
    return open.answered;
  };
}

export async function startBare(directory: string, members: number): Promise<BenchTarget> {
  const program = await bundled('bench/bare/member.ts');
  const net = createGrpcNet();
  const children: BenchChild[] = [];
  const start = async (followers: readonly string[]): Promise<string> => {
    const name = `bare-${children.length + 1}`;
    const child = new BenchChild(name, process.execPath, [program, join(directory, name), ...followers], { ipc: true });
    children.push(child);
    return (await child.ready()).address;
  };
  const close = async (): Promise<void> => {
    await net.close(0);
    await stopAll(children);
  };
  const refuse = (): Promise<never> => Promise.reject(new Error('the bare pipeline only writes'));
  try {
    const leader = await start(await Promise.all(Array.from({ length: members - 1 }, () => start([]))));
    const append = linkTo(net, leader);
    return { name: 'bare', put: batching((puts) => append(encodePuts(puts))), get: refuse, scan: refuse, close };
  } catch (error) {
    await close();
    throw error;
  }
}
