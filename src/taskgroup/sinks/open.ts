/** Opens a sink from the text that names it. */
import { portionsOf } from '../../base/portions.ts';
import { MIB } from '../../base/units.ts';
import type { Clock } from '../../env/clock.ts';
import type { Sink } from '../sink.ts';
import { FileOutlet } from './files.ts';
import { type FormatOptions, formatRecord } from './format.ts';
import { type Outlet, QueuedSink, SinkError } from './outlet.ts';
import { parseSink, type SinkTarget } from './target.ts';
import { TopicOutlet } from './topic.ts';
import { WebhookOutlet } from './webhook.ts';

export { parseSink };

export interface SinkOptions extends FormatOptions {
  readonly clock: Clock;
  readonly taskID: string;
  /** Resolves when the system has taken the text. */
  readonly stdout: (text: string) => Promise<void>;
  /** Gives up the opening. */
  readonly signal?: AbortSignal | undefined;
}

const stdoutOutlet = ({ stdout }: SinkOptions): Outlet => ({
  deliver: async (records) => {
    for (const portion of portionsOf(records, ({ json }) => json.length, MIB)) {
      await stdout(portion.map(({ json }) => `${json}\n`).join('')).catch((cause: unknown) => {
        // A pipe that was closed does not open again, so the records must not be offered for ever.
        throw new SinkError(`cannot write to standard output: ${(cause as Error).message}`, {
          hint: 'restart the task; the group resumes where it stopped',
          cause,
        });
      });
    }
  },
  close: () => Promise.resolve(),
});

async function openOutlet(target: SinkTarget, options: SinkOptions): Promise<Outlet> {
  switch (target.kind) {
    case 'stdout':
      return stdoutOutlet(options);
    case 'jsonl':
      return FileOutlet.open(target, options.taskID, options.clock);
    case 'kafka':
      return TopicOutlet.open(target, options.format, options.clock, options.signal);
    case 'webhook':
      return WebhookOutlet.open(target, options, options.clock);
  }
}

export async function openSink(text: string, options: SinkOptions): Promise<Sink> {
  const target = parseSink(text);
  // Readers of a foreign format expect nothing but changes.
  const hasControl = target.hasControl ?? (options.format ?? 'native') === 'native';
  return new QueuedSink(await openOutlet(target, options), (records) => {
    const nowMs = options.clock.wallMs();
    return records
      .filter(({ type }) => hasControl || type === 'change')
      .map((record) => ({ record, json: formatRecord(record, options, nowMs) }));
  });
}
