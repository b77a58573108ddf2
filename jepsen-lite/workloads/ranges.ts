/** Several keys at once, while the borders of regions move between them. */
import { endOf, plainKeys } from './keys.ts';
import { freshValue, type Turn, type Workload } from './workload.ts';

const BORDER = 'a region boundary';

/** A key at which regions may be split, or the very next one. */
const nearBorder = ({ rng, prefix }: Turn): string => rng.pick(plainKeys(prefix)) + rng.pick(['', '\u0000']);

function someRange(turn: Turn): { readonly start: string; readonly end: string } {
  const [start, end] = [nearBorder(turn), nearBorder(turn)].toSorted() as [string, string];
  return start === end || turn.rng.chance(0.3) ? { start: turn.prefix, end: endOf(turn.prefix) } : { start, end };
}

const crossing = ({ stage }: Turn, { start, end }: ReturnType<typeof someRange>): string | undefined =>
  stage.layout.spans.some((span) => span.start > start && span.start < end) ? BORDER : undefined;

const put = (turn: Turn): Promise<unknown> => turn.ask({ f: 'put', key: nearBorder(turn), value: freshValue(turn) });

function scan(turn: Turn): Promise<unknown> {
  const { rng, ask } = turn;
  if (rng.chance(0.5)) {
    return rng.chance(0.2) ? ask({ f: 'delete', key: nearBorder(turn) }) : put(turn);
  }
  const range = someRange(turn);
  return ask(
    { f: 'scan', ...range, limit: rng.pick([1, 3, 6, 100]), isAtomic: false, reverse: rng.chance(0.4) },
    crossing(turn, range),
  );
}

function deleteRange(turn: Turn): Promise<unknown> {
  const { rng, ask } = turn;
  const range = someRange(turn);
  if (rng.chance(0.15)) {
    return ask({ f: 'delete-range', ...range }, crossing(turn, range));
  }
  return rng.chance(0.6) ? put(turn) : ask({ f: 'scan', ...range, limit: 100, isAtomic: false });
}

function batch(turn: Turn): Promise<unknown> {
  const { rng, ask, key, prefix } = turn;
  const isAtomic = rng.chance(0.7);
  // No border can lie between the keys below one plain key.
  const keys = isAtomic
    ? [...'abcdef'].map((name) => `${key}/${name}`)
    : plainKeys(prefix).filter((one) => one === key || rng.chance(0.3));
  if (rng.chance(0.5)) {
    const value = freshValue(turn);
    return ask({ f: 'batch', pairs: keys.map((one) => [one, value]), isAtomic });
  }
  return isAtomic
    ? ask({ f: 'scan', start: `${key}/`, end: endOf(key), limit: 100, isAtomic })
    : ask({ f: 'batch-get', keys, isAtomic });
}

export const RANGE_WORKLOADS: readonly Workload[] = [
  {
    name: 'scan',
    about: 'scans in both directions show each key once, across moving boundaries',
    mustMeet: BORDER,
    step: scan,
  },
  {
    name: 'delete-range',
    about: 'a deleted range takes its keys and no others, permanently',
    mustMeet: BORDER,
    step: deleteRange,
  },
  { name: 'batch', about: 'nobody sees half of a batch within a region', step: batch },
];
