/** Streams of a cluster for consumers that read them partition by partition. */
import { keyAfter } from '../../base/bytes.ts';
import { intersectRanges, isEmptyRange, type KeyRange } from '../../base/key-range.ts';
import type { ChangeSource, RowPage, StreamInfo } from '../../changestream/index.ts';
import { partitionReader } from '../../changestream/partitions.ts';
import type { Streams } from '../admin/streams.ts';
import type { ClientCore } from '../core/client-core.ts';
import { RegionData } from '../kv/region-data.ts';
import { historyAccess } from './access.ts';
import { entryAsPut } from './initial-scan.ts';
import { takeMark } from './take-mark.ts';

export function changeSource(core: ClientCore, streams: Streams): ChangeSource {
  const { timeoutMs } = core.options;
  const stream: ChangeSource['stream'] = async (name) => (await streams.list()).find((one) => one.name === name);
  return {
    ...partitionReader(historyAccess(core, timeoutMs)),
    stream,
    mark: ({ range }, signal) => takeMark(core, range, timeoutMs, signal),
    rows: (info, range) => firstRows(new RegionData(core, { timeoutMs }), info, range),
    pin: (name, holder, ts) => streams.pin(name, holder, ts),
    unpin: async (name, holder) => ((await stream(name)) === undefined ? undefined : streams.unpin(name, holder)),
  };
}

async function firstRows(data: RegionData, stream: StreamInfo, asked: KeyRange): Promise<RowPage> {
  const range = intersectRanges(asked, stream.range);
  for await (const part of range === undefined ? [] : data.parts(range, { keysOnly: stream.values === 'keys' })) {
    for await (const entries of part) {
      const last = entries.at(-1);
      if (last !== undefined) {
        const next = keyAfter(last.key);
        return {
          rows: entries.map(entryAsPut),
          next: isEmptyRange({ start: next, end: asked.end }) ? undefined : next,
        };
      }
    }
  }
  return { rows: [], next: undefined };
}
