/** What went wrong with Kafka, whether waiting helps, and what else does. */
import { AppError, type AppErrorOptions } from '../../base/app-error.ts';

export class KafkaError extends AppError {
  /** Kafka's own word, such as `NOT_COORDINATOR`; undefined if no broker answered. */
  readonly reason: string | undefined;

  constructor(message: string, reason: string | undefined, options: AppErrorOptions) {
    super('Kafka', message, options);
    this.reason = reason;
  }
}

/** The fields that errors of the library and of Node may have. */
interface Cause extends Error {
  readonly code?: unknown;
  readonly errors?: readonly unknown[];
  readonly apiId?: string;
  readonly canRetry?: boolean;
  readonly serverErrorMessage?: string | null;
  readonly memberId?: string;
  readonly response?: unknown;
}

/** Kafka calls them final for the request, but a later one can succeed. */
const PASSING = ['UNKNOWN_SERVER_ERROR', 'BROKER_NOT_AVAILABLE'];

export const OLD_BROKER_HINT = 'braid needs Kafka 3.0 or newer: upgrade the brokers';

/** A failure that has a hint here is permanent. */
const HINTS: readonly (readonly [RegExp, string])[] = [
  [
    /AUTHORIZATION/,
    'give the user Create, Describe, Read, Write and Delete on the topics and consumer groups that braid uses',
  ],
  [/SASL/, 'check user, password-file and sasl in the address'],
  [
    /CERT|SIGNATURE|ERR_O?SSL/,
    'check ca, cert and key in the address, and that the certificate of the broker names its host',
  ],
  [/TOO_LARGE/, 'raise max.message.bytes of the topic, then start the task again'],
  [/INVALID_RECORD/, 'check what the topic requires of its records'],
  [/UNSUPPORTED_VERSION/, OLD_BROKER_HINT],
  [/UNSUPPORTED_COMPRESSION/, 'set compression.type of the topic to producer'],
  [
    /INVALID_SESSION_TIMEOUT/,
    'choose a session timeout that the broker allows: group.min.session.timeout.ms is 6 s unless it was changed',
  ],
  [
    /INCONSISTENT_GROUP_PROTOCOL/,
    'another application or braid cluster has a consumer group with this name: choose another name',
  ],
];

function causesOf(error: unknown): readonly Cause[] {
  return error instanceof Error ? [error, ...[error.cause, ...((error as Cause).errors ?? [])].flatMap(causesOf)] : [];
}

/** The library reports each invalid record of a batch as an unknown error, before the real error of the batch. */
function refusalOf(error: unknown): Cause | undefined {
  const refusals = causesOf(error).filter(({ apiId }) => apiId !== undefined);
  return refusals.find(({ apiId }) => apiId !== 'UNKNOWN_SERVER_ERROR') ?? refusals[0];
}

export const reasonOf = (error: unknown): string | undefined => refusalOf(error)?.apiId;

/** The response that reported the error. Other parts of its request may have succeeded. */
export const responseOf = (error: unknown): unknown =>
  causesOf(error).find(({ response }) => response !== undefined)?.response;

/** Whether the peer accepted the connection, and closed it or sent a TLS alert instead of answering. */
export const isHangUp = (error: unknown): boolean =>
  causesOf(error).some(
    ({ code, message }) =>
      code === 'ECONNRESET' || code === 'EPIPE' || /^(Connection closed|Broker requires TLS)/.test(message),
  );

/** The id that a coordinator hands out by refusing the first request to join. */
export const offeredMemberId = (error: unknown): string | undefined =>
  causesOf(error).find(({ apiId }) => apiId === 'MEMBER_ID_REQUIRED')?.memberId;

/** For `catch`: lets all errors through but those with one of these words. */
export const tolerating =
  (...reasons: readonly string[]) =>
  (error: unknown): undefined => {
    if (!reasons.includes(reasonOf(error) ?? '')) {
      throw error;
    }
  };

/** @param subject who was asked about what */
export function kafkaErrorOf(subject: string, error: unknown): AppError {
  if (error instanceof AppError) {
    return error;
  }
  const causes = causesOf(error);
  const refusal = refusalOf(error);
  const root = refusal ?? causes.at(-1);
  const explained = causes.find(({ serverErrorMessage }) => Boolean(serverErrorMessage))?.serverErrorMessage;
  const word = refusal?.apiId ?? String(root?.code);
  const hint = HINTS.find(([pattern]) => pattern.test(word))?.[1];
  const canPass = hint === undefined && (refusal?.canRetry !== false || PASSING.includes(word));
  const usualHint =
    refusal === undefined
      ? 'check that the brokers are running, that their advertised addresses are reachable, and whether they require TLS or authentication'
      : 'check the broker log';
  return new KafkaError(`${subject}: ${explained ?? root?.message ?? String(error)}`, refusal?.apiId, {
    retry: canPass ? 'backoff' : 'never',
    hint: hint ?? usualHint,
    cause: error,
  });
}
