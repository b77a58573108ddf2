/** Records in POST requests, as JSON arrays or one by one. A status of 2xx acknowledges them. */
import { AppError } from '../../base/app-error.ts';
import { MIB } from '../../base/units.ts';
import type { Clock } from '../../env/clock.ts';
import { readSecretFile } from '../../env/real/secret-file.ts';
import { withinTime } from '../../env/time-limit.ts';
import type { FormatOptions } from './format.ts';
import { type HttpAnswer, HttpClient } from './http-client.ts';
import { BatchFailure, type Formatted, type Outlet, SinkError } from './outlet.ts';
import type { WebhookTarget } from './target.ts';

/** Bad request, content too large, unprocessable content: the body is at fault. */
const BODY_STATUSES = [400, 413, 422];
/** Timeout, too early, too many requests. */
const TEMPORARY_STATUSES = [408, 425, 429];
/** Not implemented and HTTP version not supported are the server errors that do not pass. */
const PERMANENT_SERVER_STATUSES = [501, 505];
const CONNECT_MS = 10_000;
const RETRY_AFTER_MS_MAX = 300_000;

/** The codes of connection errors that no retry fixes, with their hints. */
const PERMANENT_CODES: readonly (readonly [RegExp, string])[] = [
  [
    /CERT|SIGNATURE|INVALID_(CA|PURPOSE)/,
    'check that its certificate is valid and names its host; NODE_EXTRA_CA_CERTS=FILE adds a trusted CA',
  ],
  [/^(EPROTO|ERR_SSL|HPE_)/, 'check the port, and whether the receiver uses http or https'],
];

/** `Retry-After` is a number of seconds or a date. */
function retryAfterMs(header: string, nowMs: number): number {
  const ms = /^\d+$/.test(header) ? Number(header) * 1000 : Date.parse(header) - nowMs;
  return ms > 0 ? Math.min(ms, RETRY_AFTER_MS_MAX) : 0;
}

function hintFor(status: number, isSingle: boolean): string {
  switch (status) {
    case 401:
    case 403:
      return 'check the user and password in its URL, or its token-file';
    case 413:
      return 'raise the request size limit of the receiver';
    case 400:
    case 415:
    case 422:
      return `check the log of the receiver${isSingle ? '' : ', and append #single to its URL if it does not accept arrays'}`;
    default:
      return 'it must answer a POST with 2xx and no redirect; the group resumes where it stopped';
  }
}

export class WebhookOutlet implements Outlet {
  readonly batchMax: Outlet['batchMax'];
  readonly #target: WebhookTarget;
  readonly #options: FormatOptions;
  readonly #clock: Clock;
  readonly #client: HttpClient;
  #hasReadToken = false;

  constructor(target: WebhookTarget, options: FormatOptions, clock: Clock) {
    this.batchMax = { bytes: MIB, records: target.batch };
    this.#target = target;
    this.#options = options;
    this.#clock = clock;
    this.#client = new HttpClient(target.url);
  }

  /** Sends no request, because a receiver may take any request for a delivery. */
  async prepare(signal: AbortSignal): Promise<void> {
    await this.#authorization();
    try {
      const limitMs = Math.min(this.#target.timeoutMs, CONNECT_MS);
      await withinTime(this.#clock, limitMs, [signal], (ended) => this.#client.reach(ended));
    } catch (error) {
      signal.throwIfAborted();
      throw this.#connectionFailure(error as NodeJS.ErrnoException);
    }
  }

  async deliver(batch: readonly Formatted[], signal: AbortSignal): Promise<void> {
    const { isSingle, name } = this.#target;
    const records = batch.map(({ json }) => json).join(',');
    const { status, retryAfter = '' } = await this.#post(isSingle ? records : `[${records}]`, signal);
    if (status >= 200 && status < 300) {
      return;
    }
    const canPass = status >= 500 ? !PERMANENT_SERVER_STATUSES.includes(status) : TEMPORARY_STATUSES.includes(status);
    const failure = new SinkError(`${name} answered with status ${status}`, {
      retry: canPass ? 'backoff' : 'never',
      details: { retryAfterMs: retryAfterMs(retryAfter, this.#clock.wallMs()) },
      hint: canPass ? 'the task retries until it answers with 2xx' : hintFor(status, isSingle),
    });
    throw BODY_STATUSES.includes(status) ? new BatchFailure(failure) : failure;
  }

  close(): Promise<void> {
    return Promise.resolve(this.#client.close());
  }

  /** Read for every request, so that a renewed token needs no restart. */
  async #authorization(): Promise<Readonly<Record<string, string>>> {
    const { tokenFile, user } = this.#target;
    if (tokenFile === undefined) {
      return user === undefined ? {} : { authorization: `Basic ${Buffer.from(user).toString('base64')}` };
    }
    try {
      const token = (await readSecretFile(tokenFile)).trim();
      if (!/^[!-~]+$/.test(token)) {
        throw new SinkError(`${tokenFile} holds no token`, {
          hint: 'write only the token to the file, without spaces',
        });
      }
      this.#hasReadToken = true;
      return { authorization: `Bearer ${token}` };
    } catch (cause) {
      // A file that was valid before is missing or empty for a moment while it is replaced.
      throw this.#hasReadToken && cause instanceof AppError
        ? new SinkError(cause.message, { retry: 'backoff', hint: 'restore the token file', cause })
        : cause;
    }
  }

  async #post(body: string, signal: AbortSignal): Promise<HttpAnswer> {
    const { isSingle, timeoutMs } = this.#target;
    const eventType = isSingle ? 'application/cloudevents+json' : 'application/cloudevents-batch+json';
    const headers = {
      'content-type': this.#options.format === 'cloudevents' ? eventType : 'application/json',
      'user-agent': `braid/${this.#options.version}`,
      ...(await this.#authorization()),
    };
    try {
      return await withinTime(this.#clock, timeoutMs, [signal], (ended) => this.#client.post(body, headers, ended));
    } catch (error) {
      signal.throwIfAborted();
      const cause = error as NodeJS.ErrnoException;
      const failure = this.#connectionFailure(cause);
      // A receiver may be too slow for a large batch, or close the connection instead of answering 413.
      const mayBeSize = cause.code === undefined || ['ECONNRESET', 'EPIPE'].includes(cause.code);
      throw mayBeSize ? new BatchFailure(failure) : failure;
    }
  }

  /** Shows the code instead of the message of a system error, because the message repeats parts of the URL. */
  #connectionFailure({ code, message }: NodeJS.ErrnoException): SinkError {
    const hint = PERMANENT_CODES.find(([pattern]) => pattern.test(code ?? ''))?.[1];
    return new SinkError(`${this.#target.name} cannot be reached: ${code ?? message}`, {
      retry: hint === undefined ? 'backoff' : 'never',
      hint: hint ?? 'check its address and that it is running',
    });
  }
}
