/** Text of the cluster as the page shows it: what it names becomes a link, a state gets a sign beside its colour. */
import type { ComponentChildren, VNode } from 'preact';
import { formatBytes } from '../../../base/units.ts';
import type { RegionRow } from '../../model.ts';
import { linkTo } from '../route.ts';

const SHARED_CHARS_KEPT = 4;
const CLOCK = new Intl.DateTimeFormat(undefined, { timeStyle: 'medium', hourCycle: 'h23' });
// Swedes write dates as ISO 8601 does, which sorts.
const MOMENT = new Intl.DateTimeFormat('sv', { dateStyle: 'short', timeStyle: 'medium' });

/** The Unicode blocks of the scripts that are written from right to left. */
const RTL = String.raw`\u0590-\u08ff\ufb1d-\ufdff\ufe70-\ufefc\u{10800}-\u{10fff}\u{1e800}-\u{1efff}`;
const RTL_WORDS = new RegExp(String.raw`([${RTL}](?:[\p{M} ]*[${RTL}])*\p{M}*)`, 'u');

/** Isolates right-to-left words, so that they read as typed, while the segments of a key stay in their order. */
export const inOrder = (text: string): ComponentChildren =>
  text.split(RTL_WORDS).map((part, i) => (i % 2 === 0 ? part : <bdi dir="rtl">{part}</bdi>));

export const Key = ({ text }: { readonly text: string }): VNode => <code>{inOrder(text)}</code>;

export const clockText = (unixMs: number): string => CLOCK.format(unixMs);
export const momentText = (unixMs: number): string => MOMENT.format(unixMs);
export const rateText = (bytes: number): string => `${formatBytes(Math.round(bytes))}/s`;

/** Cuts off a long beginning that keys in order share: labels have room only for what tells them apart. */
export function keyShortener(rows: readonly Pick<RegionRow, 'start' | 'label'>[]): (label: string) => string {
  const first = [...(rows.find(({ start }) => start !== '')?.label ?? '')];
  const last = [...(rows.at(-1)?.label ?? '')];
  const length = first.findIndex((letter, i) => letter !== last[i]) - SHARED_CHARS_KEPT;
  const shared = first.slice(0, length).join('');
  return (label) => (length > SHARED_CHARS_KEPT && label.startsWith(shared) ? `…${label.slice(shared.length)}` : label);
}

export const isInMaintenance = ({ marks }: RegionRow): boolean =>
  marks.some((mark) => /^(paused|draining|unavailable)$/.test(mark));

export const Badges = ({ words }: { readonly words: readonly string[] }): VNode[] =>
  words.map((word) => <Badge key={word} word={word} />);

export const Link = ({ view, id }: { readonly view: string; readonly id: string | number }): VNode => (
  <a href={linkTo(view, { id })}>{id}</a>
);

export function Linked({ text }: { readonly text: string }): VNode {
  const parts = text.split(/\b((?:region|store|operator) \d+)\b/).map((part, i) => {
    const [view = '', id = ''] = part.split(' ');
    return i % 2 === 0 ? inOrder(part) : <a href={linkTo(view, { id })}>{part}</a>;
  });
  return <>{parts}</>;
}

const TONES = [
  ['good', /^(ok|up|on|success|done|ready|available|completed?|stable|passed|open)$/i],
  [
    'bad',
    /^(down|disconnected|unreachable|(storage )?error|failed|timeout|unavailable|degraded|expired|no leader|no quorum)$/i,
  ],
  ['warn', /^(refused|paused|draining|removing|canceled|replaced|off|replica down|under-replicated)$/i],
] as const;

export const Badge = ({ word }: { readonly word: string }): VNode => (
  <span class={`badge ${TONES.find(([, words]) => words.test(word))?.[0] ?? ''}`}>{word}</span>
);

export function TimeAxis({ fromMs, toMs }: { readonly fromMs: number; readonly toMs: number }): VNode {
  return (
    <div class="axis">
      {[0, 0.5, 1].map((at) => (
        <span key={at}>{clockText(fromMs + at * (toMs - fromMs))}</span>
      ))}
    </div>
  );
}
