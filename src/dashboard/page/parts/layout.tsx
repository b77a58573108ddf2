/** What views are put together from: cards, choices, and the width that a drawing has. */
import type { ComponentChildren, RefObject, VNode } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { linkHere, PERIODS, parameter } from '../route.ts';
import { inOrder } from './words.tsx';

export function Card(props: {
  readonly title: ComponentChildren;
  readonly tools?: ComponentChildren;
  readonly children: ComponentChildren;
}): VNode {
  return (
    <section class="card">
      <div class="head">
        <h2>{props.title}</h2>
        <div class="tools">{props.tools}</div>
      </div>
      {props.children}
    </section>
  );
}

export function Empty({
  children,
  isBusy,
}: {
  readonly children: ComponentChildren;
  readonly isBusy?: boolean;
}): VNode {
  return (
    <p class="empty" aria-busy={isBusy}>
      {children}
    </p>
  );
}

/** Stands in for an answer that has not arrived. */
export const Pending = ({ error }: { readonly error: string | undefined }): VNode =>
  error === undefined ? <Empty isBusy>Loading…</Empty> : <pre class="failure">{error}</pre>;

/** Links that set a parameter of the address; the first word is its default. */
export function Choice({
  name,
  words,
  current,
}: {
  readonly name: string;
  readonly words: readonly string[];
  readonly current?: string | undefined;
}): VNode {
  const chosen = current ?? (parameter(name) || words[0]);
  return (
    <span class="choice" role="group" aria-label={name}>
      {words.map((word) => (
        <a key={word} href={linkHere({ [name]: word })} aria-current={word === chosen}>
          {word}
        </a>
      ))}
    </span>
  );
}

export const Period = (): VNode => <Choice name="period" words={PERIODS} />;

/** Without its backslash, an array is searched for as text, which matches no array key. */
export function ArrayHint(): VNode | false {
  const prefix = `\\${parameter('prefix')}`;
  const link = <a href={linkHere({ prefix, after: '' })}>{inOrder(prefix)}</a>;
  return /^\\\[\s*["\d-]/.test(prefix) && <p>An array key begins with a backslash: {link}</p>;
}

export function KeyChoice(): VNode {
  const only = (prefix: string): string => linkHere({ prefix, start: '', end: '' });
  return (
    <>
      {parameter('prefix') + parameter('end') !== '' && <a href={only('')}>All keys</a>}
      <ArrayHint />
      <input
        type="search"
        aria-label="Key or prefix"
        placeholder="Key or prefix"
        value={parameter('prefix')}
        onInput={(event) => location.replace(only(event.currentTarget.value))}
      />
    </>
  );
}

export const percent = (share: number): string => `${(100 * share).toFixed(3)}%`;

/** Beside a number that says the same. */
export const Bar = ({ share }: { readonly share: number }): VNode => (
  <span class="bar">
    <i style={{ width: percent(Math.min(1, share || 0)) }} />
  </span>
);

export function useWidth(): [RefObject<HTMLDivElement | null>, number] {
  const ref = useRef<HTMLDivElement>(null);
  const [width, setWidth] = useState(0);
  useLayoutEffect(() => {
    const element = ref.current as HTMLDivElement;
    const observer = new ResizeObserver(() => setWidth(element.clientWidth));
    observer.observe(element);
    setWidth(element.clientWidth);
    return () => observer.disconnect();
  }, []);
  return [ref, width];
}
