/** How a view of the SDK reads the changes of a stream. */
import { prefixEnd } from '../../base/bytes.ts';
import { rangeCovers } from '../../base/key-range.ts';
import type { StreamInfo } from '../../changestream/index.ts';
import type { EntryCodecs } from '../kv/entry-codec.ts';
import { InvalidArgumentError } from '../core/errors.ts';

/** @throws InvalidArgumentError if the view cannot name all keys of the stream */
export function viewOfStream<K, V>(view: EntryCodecs<K, V>, { name, range, values }: StreamInfo): EntryCodecs<K, V> {
  const { prefix, value } = view;
  if (prefix.length > 0 && !rangeCovers({ start: prefix, end: prefixEnd(prefix) }, range)) {
    throw new InvalidArgumentError(`stream ${name} has keys outside the prefix of this view`, {
      hint: 'call changes on a view without that prefix',
    });
  }
  view.filter?.requireMatchIn(range, `stream ${name}`);
  return values === 'keys' ? { ...view, value: { ...value, decode: () => undefined as V } } : view;
}
