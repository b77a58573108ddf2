/** Records as JSON arrays in POST requests. A status of 2xx acknowledges them. */
import { portionsOf } from '../../base/portions.ts';
import { MIB } from '../../base/units.ts';
import { type Clock, sleep } from '../../env/clock.ts';
import { readSecretFile } from '../../env/real/secret-file.ts';
import { withinTime } from '../time-limit.ts';
import type { FormatOptions } from './format.ts';
import { type Formatted, type Outlet, SinkError } from './outlet.ts';
import type { WebhookTarget } from './target.ts';

const TOO_LARGE = 413;
/** Besides 5xx: time-out, too early, too many requests. */
const PASSING_STATUSES = [408, 425, 429];
const RETRY_AFTER_MS_MAX = 300_000;

/** `Retry-After` is a number of seconds or a date. */
function retryAfterMs(header: string, nowMs: number): number {
  const ms = /^\d+$/.test(header) ? Number(header) * 1000 : Date.parse(header) - nowMs;
  return ms > 0 ? Math.min(ms, RETRY_AFTER_MS_MAX) : 0;
}

export class WebhookOutlet implements Outlet {
  readonly #target: WebhookTarget;
  readonly #options: FormatOptions;
  readonly #clock: Clock;
  /** Shrinks to what the receiver takes. */
  #bodyBytes = MIB;

  private constructor(target: WebhookTarget, options: FormatOptions, clock: Clock) {
    this.#target = target;
    this.#options = options;
    this.#clock = clock;
  }

  static async open(target: WebhookTarget, options: FormatOptions, clock: Clock): Promise<WebhookOutlet> {
    const outlet = new WebhookOutlet(target, options, clock);
    await outlet.#authorization();
    return outlet;
  }

  async deliver(records: readonly Formatted[], signal: AbortSignal): Promise<void> {
    for (const portion of portionsOf(
      records,
      ({ json }) => Buffer.byteLength(json) + 1,
      this.#bodyBytes,
      this.#target.batch,
    )) {
      const body = `[${portion.map(({ json }) => json).join(',')}]`;
      const { ok, status, headers } = await this.#post(body, signal);
      if (status === TOO_LARGE && portion.length > 1) {
        this.#bodyBytes = Math.min(this.#bodyBytes, Buffer.byteLength(body) / 2);
        await this.deliver(portion, signal);
      } else if (!ok) {
        const canPass = status >= 500 || PASSING_STATUSES.includes(status);
        if (canPass) {
          await sleep(
            this.#clock,
            retryAfterMs(headers.get('retry-after') ?? '', this.#clock.wallMs()),
            'webhook-retry',
            signal,
          );
        }
        throw this.#failure(`answered with status ${status}`, canPass);
      }
    }
  }

  close(): Promise<void> {
    return Promise.resolve();
  }

  /** Read for every request, so that a renewed token needs no restart. */
  async #authorization(): Promise<Readonly<Record<string, string>>> {
    const { tokenFile, user } = this.#target;
    if (tokenFile === undefined) {
      return user === undefined ? {} : { authorization: `Basic ${Buffer.from(user).toString('base64')}` };
    }
    const token = (await readSecretFile(tokenFile)).trim();
    if (!/^[!-~]+$/.test(token)) {
      throw new SinkError(`${tokenFile} holds no token`, { hint: 'write only the token to the file, without spaces' });
    }
    return { authorization: `Bearer ${token}` };
  }

  async #post(body: string, signal: AbortSignal): Promise<Response> {
    const headers = {
      'content-type':
        this.#options.format === 'cloudevents' ? 'application/cloudevents-batch+json' : 'application/json',
      'user-agent': `braid/${this.#options.version}`,
      ...(await this.#authorization()),
    };
    try {
      return await withinTime(this.#clock, this.#target.timeoutMs, [signal], async (ended) => {
        // A redirect that is followed can turn into a GET, whose success would acknowledge what nobody received.
        const answer = await fetch(this.#target.url, {
          method: 'POST',
          body,
          headers,
          redirect: 'manual',
          signal: ended,
        });
        await answer.body?.cancel();
        return answer;
      });
    } catch (error) {
      signal.throwIfAborted();
      const { message, code } = ((error as Error).cause ?? error) as NodeJS.ErrnoException;
      throw this.#failure(`cannot be reached: ${message === '' ? code : message}`, true);
    }
  }

  /** Names the origin alone, because paths and queries of webhooks are often their secret. */
  #failure(what: string, canPass: boolean): SinkError {
    return new SinkError(`the webhook at ${new URL(this.#target.url).origin} ${what}`, {
      retry: canPass ? 'backoff' : 'never',
      hint: 'it must answer a POST with 2xx and no redirect; the group resumes where it stopped',
    });
  }
}
