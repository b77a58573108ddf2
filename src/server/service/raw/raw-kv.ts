/** The raw key-value API of a store, for clients that know its regions. */
import { WireAccess, type CallInfo, type KvOptions, type Respond } from '../wire-access.ts';
import { HealthFeedbacks } from './health-feedback.ts';
import type { RawCallName, RawCalls, RawReplies, RawRequests, RawStore } from './raw-call.ts';
import { RAW_CALLS } from './raw-calls.ts';
import { ScanViews } from './scan-views.ts';
import { TimesToLive } from './times-to-live.ts';

export class RawKv implements RawCalls {
  readonly #store: RawStore;

  constructor(options: KvOptions) {
    const { clock, engine, backend, cluster } = options;
    const access = new WireAccess(options);
    const times = new TimesToLive(options);
    this.#store = {
      access,
      backend,
      times,
      views: new ScanViews({ clock, engine, access, cluster }),
      feedbacks: new HealthFeedbacks(),
    };
  }

  run<Name extends RawCallName>(
    name: Name,
    request: RawRequests[Name],
    call: CallInfo,
    respond: Respond<RawReplies[Name]>,
  ): void {
    const row = RAW_CALLS[name];
    row.run(this.#store, request, call, respond, (regionError, error) =>
      respond(row.failed(regionError, error, request.context)),
    );
  }
}
