/** Opens a sink from the text that names it. */
import type { Clock } from '../../env/clock.ts';
import { deadLetterOf, type RefusalSettings, skippedIds } from '../config.ts';
import type { Sink, SinkRecord } from '../sink.ts';
import { divertRanges, expandRanges, type KeyIndex } from './deleted-ranges.ts';
import { FileOutlet } from './files.ts';
import { type FormatOptions, formatRecord, formatWarning, isStrict, rangeRefusal } from './format.ts';
import type { Formatted, Outlet } from './outlet.ts';
import { QueuedSink } from './queued-sink.ts';
import { handleRefusal, type RefusalPolicy } from './refusals.ts';
import { stdoutOutlet } from './stdout.ts';
import { parseSink, type SinkTarget } from './target.ts';
import { TopicOutlet } from './topic.ts';
import { WebhookOutlet } from './webhook.ts';

export { parseSink };

export interface SinkOptions extends FormatOptions, Partial<RefusalSettings> {
  readonly clock: Clock;
  readonly taskID: string;
  /** Resolves when the system has taken the text. */
  readonly stdout: (text: string) => Promise<void>;
  /** Receives what the operator must know although delivery continues. */
  readonly warn: (text: string) => void;
  /** With it, a deleted range is delivered as the deletes of its keys. */
  readonly index?: KeyIndex | undefined;
  /** Called, after a warning, for each refused record that the sink continues without. */
  readonly onSkipped?: (refusal: Error) => void;
}

async function openOutlet(target: SinkTarget, options: SinkOptions): Promise<Outlet> {
  switch (target.kind) {
    case 'stdout':
      return stdoutOutlet(options.stdout);
    case 'jsonl':
      return new FileOutlet(target, options.taskID, options.clock);
    case 'kafka':
      return TopicOutlet.open(target, options);
    case 'webhook':
      return new WebhookOutlet(target, options, options.clock);
  }
}

async function refusalPolicy(options: SinkOptions): Promise<RefusalPolicy> {
  const { taskID, onRefused, warn } = options;
  const skipRecords = skippedIds(options);
  const onSkipped = (refusal: Error): void => {
    warn(refusal.message);
    options.onSkipped?.(refusal);
  };
  const text = deadLetterOf(options);
  if (text === undefined) {
    return { action: onRefused === 'skip' ? 'skip' : 'stop', skipRecords, onSkipped };
  }
  // The other id keeps its files apart from those of the sink in the same directory.
  const deadLetter = await openQueue(
    parseSink(text),
    { ...options, taskID: `${taskID}-refused` },
    { action: 'stop', skipRecords, onSkipped },
  );
  return { action: { deadLetter }, skipRecords, onSkipped };
}

async function openQueue(target: SinkTarget, options: SinkOptions, refusals: RefusalPolicy): Promise<QueuedSink> {
  const { clock } = options;
  // Readers of a foreign format expect nothing but changes.
  const hasControl = target.hasControl ?? (options.format ?? 'native') === 'native';
  const format = (record: SinkRecord): Formatted | undefined =>
    hasControl || record.type === 'change'
      ? { record, json: formatRecord(record, options, clock.wallMs()) }
      : undefined;
  return new QueuedSink(await openOutlet(target, options), { clock, format, refusals });
}

/** Does not contact the destination. `prepare` does that. */
export async function openSink(text: string, options: SinkOptions): Promise<Required<Sink>> {
  const { clock, index, warn } = options;
  const target = parseSink(text);
  const refusals = await refusalPolicy(options);
  const queue = await openQueue(target, options, refusals);
  const warning = formatWarning(options, { isKafka: target.kind === 'kafka', expandsRanges: index !== undefined });
  if (warning !== undefined) {
    warn(warning);
  }
  if (index === undefined && !isStrict(options)) {
    return queue;
  }
  const write = queue.write.bind(queue);
  const refuse = (record: SinkRecord, signal: AbortSignal): Promise<void> =>
    handleRefusal(
      refusals,
      { record, json: formatRecord(record, options, clock.wallMs()) },
      rangeRefusal(options),
      signal,
    );
  return {
    prepare: (signal) => queue.prepare(signal),
    write: index === undefined ? divertRanges(write, refuse) : expandRanges(write, index),
    close: () => queue.close(),
  };
}
