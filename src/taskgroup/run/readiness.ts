/** Keeps a task out of its group until its sink is ready. As a member it would hold partitions that others could deliver. */
import type { StreamInfo } from '../../changestream/index.ts';
import { lowWatermark, partitionRecords } from '../../meta/partition-record.ts';
import { beginGroup } from '../origin.ts';
import type { Sink } from '../sink.ts';
import type { TaskOptions } from '../task-options.ts';
import { storeTaskFailure } from './failures.ts';
import { isRefusal, persist, STOPPED, settlesWithin } from './patience.ts';
import { isSinkBroken } from './reader.ts';

/** A destination that drops packets takes long to fail, so the start is reserved after this time at the latest. */
const QUICK_MS = 500;

interface WaitOptions extends TaskOptions {
  readonly info: StreamInfo;
  readonly taskID: string;
  /** Aborts with `STOPPED`. */
  readonly signal: AbortSignal;
}

/** Without a leader, a new group that starts "now" would miss what is written while its first task waits. */
async function reserveStart(options: WaitOptions): Promise<void> {
  const { backend, source, info, group } = options;
  await beginGroup(backend.checkpoints, options, info, 0);
  const ts = lowWatermark(partitionRecords(await backend.checkpoints.read()).values());
  if (ts !== undefined) {
    await source.pin(info.name, group, ts);
  }
}

/** Resolves when the sink is ready or the signal has aborted. Rejects with a permanent failure. */
export async function awaitSink(sink: Sink, options: WaitOptions): Promise<void> {
  const { env, backend, taskID, signal } = options;
  const sinceMs = env.clock.wallMs();
  let reserving: Promise<void> | undefined;
  const reserve = (): Promise<void> =>
    (reserving ??= persist({ env, signal, what: 'find the first partitions', isFinal: isRefusal }, () =>
      reserveStart(options),
    ));
  const attempt = async (): Promise<void> => {
    const preparing = sink.prepare?.(signal);
    if (preparing !== undefined && !(await settlesWithin(env.clock, QUICK_MS, preparing))) {
      await reserve();
    }
    await preparing?.catch(async (error: unknown) => {
      if (!isSinkBroken(error) && !signal.aborted) {
        await reserve();
        await storeTaskFailure(backend.checkpoints, taskID, error, sinceMs);
      }
      throw error;
    });
  };
  await persist({ env, signal, what: 'join until the sink is ready', isFinal: isSinkBroken }, attempt).catch(
    (error: unknown) => {
      if (error !== STOPPED) {
        throw error;
      }
    },
  );
}
