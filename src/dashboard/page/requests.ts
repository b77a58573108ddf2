/** Requests to the server that sent the page. The token stays in this tab: a cookie would go to every port of the host. */
import { useEffect, useState } from 'preact/hooks';
import type { Values } from '../commands.ts';
import { queryOf } from './route.ts';

const TOKEN = 'braid-token';
const ANSWER_MS = 30_000;
const AGAIN_MS = 2_000;
const TYPING_MS = 250;
/** What takes the server long is asked for less often. */
const REST_FACTOR = 5;

export class NotAdmittedError extends Error {}

export const token = (): string => sessionStorage.getItem(TOKEN) ?? '';

/** What no header can carry is in no token; it stays wrong, for the server to say so. */
export const keepToken = (text: string): void => sessionStorage.setItem(TOKEN, text.trim().replace(/[^!-~]/g, '?'));

export const messageOf = (error: unknown): string => (error instanceof Error ? error.message : String(error));

export async function request(path: string, init: RequestInit): Promise<Response> {
  const headers = { 'x-braid-dashboard': '1', ...(token() === '' ? {} : { authorization: `Bearer ${token()}` }) };
  const response = await fetch(`api/${path}`, { ...init, headers }).catch(() => {
    const doubt = path.startsWith('act/') ? ' The command may have run: see the audit log.' : '';
    throw new Error(`PD is unreachable.${doubt}`);
  });
  if (!response.ok) {
    const { error = `HTTP ${response.status}` } = (await response.json().catch(() => ({}))) as { error?: string };
    throw response.status === 401 ? new NotAdmittedError(error) : new Error(error);
  }
  return response;
}

export async function ask<T>(path: string, values: Values = {}, method = 'GET'): Promise<T> {
  const response = await request(path + queryOf(values), { method, signal: AbortSignal.timeout(ANSWER_MS) });
  return (await response.json()) as T;
}

export interface Answer<T> {
  readonly value?: T | undefined;
  readonly error?: string | undefined;
}

export const ONCE: number = Infinity;

/**
 * Asks again and again while the component is shown.
 * @param path nothing is asked while it is undefined
 * @param againMs the pause between requests, or {@link ONCE}
 */
export function useAnswer<T>(path: string | undefined, values: Values, againMs: number = AGAIN_MS): Answer<T> {
  const target = path && path + queryOf(values);
  const isPlan = path?.startsWith('plan/') === true;
  const [answer, setAnswer] = useState<Answer<T> & { readonly target?: string | undefined }>({});
  useEffect(() => {
    if (target === undefined) {
      return setAnswer({});
    }
    let isWanted = true;
    const look = async (): Promise<void> => {
      const startMs = performance.now();
      if (isWanted && (againMs === ONCE || !document.hidden)) {
        await ask<T>(target, {}, isPlan ? 'POST' : 'GET').then(
          (value) => isWanted && setAnswer({ target, value }),
          (error) =>
            isWanted &&
            setAnswer((old) => ({ ...(old.target === target ? old : { target }), error: messageOf(error) })),
        );
      }
      if (isWanted && againMs !== ONCE) {
        const restMs = Math.min(REST_FACTOR * (performance.now() - startMs), REST_FACTOR * AGAIN_MS);
        setTimeout(() => void look(), Math.max(againMs, restMs));
      }
    };
    setTimeout(() => void look(), isPlan ? TYPING_MS : 0);
    return () => {
      isWanted = false;
    };
  }, [target]);
  return answer.target === target ? answer : {};
}
