/** Makes a connection a task of a group. Checks all it can before the group is created, so that a mistake leaves nothing. */
import { onAbort } from '../../base/abort.ts';
import { checkConfig } from '../../taskgroup/config-text.ts';
import { parseKafkaAddress } from '../../taskgroup/kafka/address.ts';
import { findStream } from '../../taskgroup/origin.ts';
import { runTask } from '../../taskgroup/run-task.ts';
import { groupSettings } from '../../taskgroup/settings.ts';
import type { GroupOrigin, RunningTask } from '../../taskgroup/task-options.ts';
import type { ClientCore } from '../core/client-core.ts';
import { openBackend, requireBrokers, withoutOptions } from './backend.ts';
import { coordinatorCalls, openGroup } from './coordinator-calls.ts';
import type { GroupSummary, RunOptions } from './options.ts';
import { requirePattern } from './stored-pattern.ts';

/** @param known the group, unless it is new */
export async function startTask(
  core: ClientCore,
  known: GroupSummary | undefined,
  origin: GroupOrigin,
  options: RunOptions,
): Promise<RunningTask> {
  const { group: name, kafka, signal, ordinal, onStatus, filterId } = options;
  const { clock, rng } = core.env;
  const config = known?.config ?? {};
  checkConfig(config);
  const settings = groupSettings(options, config);
  const stream = await findStream(origin);
  if (kafka !== undefined) {
    // PD must not be sent a wrong address, which may hold a password.
    parseKafkaAddress(kafka);
  }
  const brokers = withoutOptions(kafka ?? known?.brokers ?? '');
  if (known === undefined || (known.brokers !== '' && known.brokers !== brokers)) {
    await requireBrokers(core, kafka, signal);
  }
  const group = await openGroup(core, { name, stream: stream.name, brokers });
  if (filterId !== undefined) {
    await requirePattern(coordinatorCalls(core, group), name, known, filterId);
  }
  const backend = await openBackend(core, group, options);
  const task = runTask({
    ...origin,
    env: { clock, rng, log: options.log ?? core.env.log },
    group: name,
    ordinal,
    backend,
    settings,
    openSink: (taskID, onSkipped) => options.openSink({ taskID, stream, clock, config, onSkipped }),
    ...(onStatus === undefined ? {} : { onStatus }),
  });
  const forget = signal && onAbort(signal, () => void task.stop());
  const over = Promise.allSettled([task.done]).then(() => {
    forget?.();
    return backend.kafka?.close();
  });
  const done = over.then(() => task.done);
  // A caller may look at `ready` alone.
  done.catch(() => undefined);
  if (signal?.aborted === true) {
    void task.stop();
  }
  return { ...task, done, stop: () => task.stop().then(() => over) };
}
