/** The raw API for clients whose idea of a region is out of date; see {@link Redirector}. */
import type { Plan, Redirector } from '../redirector.ts';
import type { CallInfo, Respond } from '../wire-access.ts';
import { methodOf, type RawCallName, type RawCalls, type RawReplies, type RawRequests } from './raw-call.ts';
import { RAW_CALL_NAMES, RAW_CALLS } from './raw-calls.ts';

type Plans = { readonly [Name in RawCallName]: Plan<RawRequests[Name], RawReplies[Name]> | undefined };

export class RedirectingKv implements RawCalls {
  readonly #inner: RawCalls;
  readonly #redirector: Redirector;
  readonly #plans: Plans;

  constructor(inner: RawCalls, redirector: Redirector) {
    this.#inner = inner;
    this.#redirector = redirector;
    this.#plans = Object.fromEntries(RAW_CALL_NAMES.map((name) => [name, planOf(name, inner)])) as unknown as Plans;
  }

  run<Name extends RawCallName>(
    name: Name,
    request: RawRequests[Name],
    call: CallInfo,
    respond: Respond<RawReplies[Name]>,
  ): void {
    const plan = this.#plans[name];
    if (plan === undefined) {
      this.#inner.run(name, request, call, respond);
    } else {
      this.#redirector.run(plan, request, call, respond);
    }
  }
}

function planOf<Name extends RawCallName>(
  name: Name,
  inner: RawCalls,
): Plan<RawRequests[Name], RawReplies[Name]> | undefined {
  const { route, failed } = RAW_CALLS[name];
  return route === undefined
    ? undefined
    : {
        ...route,
        method: methodOf(name),
        failed,
        run: (request, call, respond) => inner.run(name, request, call, respond),
      };
}
