/**
 * The S3 client, with deadlines and retries. The SDK's own retries are off, because they cover neither conflicts between conditional
 * writes nor a download that breaks, and its timeouts end when the headers have arrived.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type * as Sdk from '@aws-sdk/client-s3';
import { AppError } from '../base/app-error.ts';
import { exponentialMs } from '../base/backoff.ts';
import { loadOptional } from './optional-package.ts';
import { failureOf, isDenial, type S3Failure, timedOut } from './s3-failure.ts';

export interface S3ConnectionOptions {
  /** The URL of an S3-compatible server. Default: `AWS_ENDPOINT_URL`, or Amazon S3. */
  readonly endpoint?: string | undefined;
  /** Default: `AWS_REGION` or the AWS profile's region; with an endpoint, `AWS_REGION` or `us-east-1`. */
  readonly region?: string | undefined;
  /** How long a request is retried after temporary failures. Default: 20 seconds. */
  readonly retryMs?: number | undefined;
  /** How long the server may take to answer, or to send the next bytes. Default: 20 seconds. */
  readonly answerMs?: number | undefined;
}

export type S3Request<T> = (client: Sdk.S3, options: { readonly abortSignal: AbortSignal }) => Promise<T>;

/** Even requests that use up the retry time by timing out are tried this often. */
const TRIES_MIN = 3;
const BACKOFF_FIRST_MS = 100;
const BACKOFF_MAX_MS = 4_000;
/** An upload gets the time that it needs at this rate, which is 32 kB/s. */
const SLOW_BYTES_PER_MS = 32;

export class S3Connection {
  readonly #newClient: (previous?: Sdk.S3) => Sdk.S3;
  #client: Sdk.S3;
  readonly #retryMs: number;
  readonly #answerMs: number;

  private constructor(
    newClient: (previous?: Sdk.S3) => Sdk.S3,
    { retryMs = 20_000, answerMs = 20_000 }: S3ConnectionOptions,
  ) {
    this.#newClient = newClient;
    this.#client = newClient();
    this.#retryMs = retryMs;
    this.#answerMs = answerMs;
  }

  static async open(options: S3ConnectionOptions): Promise<S3Connection> {
    const endpoint = options.endpoint ?? variable('AWS_ENDPOINT_URL_S3') ?? variable('AWS_ENDPOINT_URL');
    if (endpoint !== undefined) {
      requireEndpoint(endpoint);
    }
    const region = options.region ?? (endpoint === undefined ? undefined : (variable('AWS_REGION') ?? 'us-east-1'));
    if (region === '') {
      throw new AppError('InvalidArgument', 'the region is empty', { hint: 'write it like eu-west-1' });
    }
    const { S3 } = await loadOptional('S3', '@aws-sdk/client-s3', () => import('@aws-sdk/client-s3'));
    const newClient = (previous?: Sdk.S3): Sdk.S3 =>
      new S3({
        // A later client keeps the connections, but not the SDK's copy of the credentials file.
        ...(previous === undefined ? {} : { requestHandler: previous.config.requestHandler, ignoreCache: true }),
        ...(endpoint === undefined ? {} : { endpoint, forcePathStyle: true }),
        ...(region === undefined ? {} : { region }),
        maxAttempts: 1,
        // Some servers reject the newer checksum headers. Uploads carry Content-MD5, and readers verify SHA-256.
        requestChecksumCalculation: 'WHEN_REQUIRED',
        responseChecksumValidation: 'WHEN_REQUIRED',
      });
    return new S3Connection(newClient, options);
  }

  /** Sends a request until it succeeds, fails permanently, or has used up the retry time. @throws S3Failure */
  async send<T>(
    request: S3Request<T>,
    limits: { readonly uploadBytes?: number; readonly retryMs?: number } = {},
  ): Promise<T> {
    const backOff = this.retries(limits.retryMs);
    for (;;) {
      try {
        return await this.sendOnce(request, limits.uploadBytes);
      } catch (error) {
        await backOff(failureOf(error));
      }
    }
  }

  async sendOnce<T>(request: S3Request<T>, uploadBytes = 0): Promise<T> {
    const controller = new AbortController();
    try {
      return await this.inTime(request(this.#client, { abortSignal: controller.signal }), uploadBytes);
    } catch (error) {
      controller.abort();
      if (isDenial(failureOf(error))) {
        // The credentials may have been rotated, and a client reads them only once.
        this.#client = this.#newClient(this.#client);
      }
      throw error;
    }
  }

  /** Rejects with a temporary failure if the server takes too long to settle `answer`. */
  async inTime<T>(answer: Promise<T>, uploadBytes = 0): Promise<T> {
    const deadline = Promise.withResolvers<never>();
    using _timer = setTimeout(() => deadline.reject(timedOut()), this.#answerMs + uploadBytes / SLOW_BYTES_PER_MS);
    return await Promise.race([answer, deadline.promise]);
  }

  /** Returns a function for a series of failures. It waits before the next try, or throws the failure if there is to be none. */
  retries(retryMs: number = this.#retryMs): (failure: S3Failure) => Promise<void> {
    let tries = 0;
    let firstFailureMs: number | undefined;
    return async (failure) => {
      firstFailureMs ??= performance.now();
      if (!failure.isTemporary || (++tries >= TRIES_MIN && performance.now() - firstFailureMs >= retryMs)) {
        throw failure;
      }
      await sleep(Math.random() * exponentialMs(BACKOFF_FIRST_MS, tries - 1, BACKOFF_MAX_MS));
    };
  }
}

const variable = (name: string): string | undefined => (process.env[name] === '' ? undefined : process.env[name]);

/** The message does not quote the endpoint, which may contain a password. */
function requireEndpoint(endpoint: string): void {
  const url = URL.canParse(endpoint) ? new URL(endpoint) : undefined;
  if (url === undefined || !/^https?:$/.test(url.protocol) || url.username + url.password + url.search !== '') {
    throw new AppError('InvalidArgument', 'the endpoint must be an http or https URL without credentials', {
      hint: 'write it like https://s3.example.com, and set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY',
    });
  }
}
