/** Interprets the errors of the AWS SDK: whether to try again, and what to tell the user. */

/** The fields that the SDK's errors and Node's network errors may have. */
interface SdkError extends Error {
  readonly code?: string;
  readonly $metadata?: { readonly httpStatusCode?: number; readonly clockSkewCorrected?: boolean };
}

const CREDENTIALS_HINT =
  'set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_SHARED_CREDENTIALS_FILE, or give the machine an IAM role';
const WRONG_CREDENTIALS: ReadonlySet<string> = new Set(['InvalidAccessKeyId', 'SignatureDoesNotMatch', 'InvalidToken']);
const WRONG_REGION: ReadonlySet<string> = new Set([
  'PermanentRedirect',
  'AuthorizationHeaderMalformed',
  'IllegalLocationConstraintException',
]);
/** Temporary errors whose status does not show that. `BadDigest` means that the bytes were changed in transit. */
const TEMPORARY: ReadonlySet<string> = new Set([
  'ConditionalRequestConflict',
  'OperationAborted',
  'RequestTimeout',
  'BadDigest',
  'InternalError',
  'SlowDown',
  'TimeoutError',
]);
const NETWORK_CODE = /^(E(CONN|HOST|NET)[A-Z]+|EPIPE|ETIMEDOUT|EAI_AGAIN|ENOTFOUND|ERR_STREAM_PREMATURE_CLOSE)$/;

/**
 * A failed request. It does not keep the SDK's error as its cause, because S3 quotes the signed request in some errors, and that
 * includes the session token.
 */
export class S3Failure extends Error {
  readonly hint: string;
  /** S3's error code, such as `NoSuchKey`. */
  readonly code: string;
  readonly status: number | undefined;
  readonly isTemporary: boolean;

  constructor(why: string, hint: string, { code = '', status, isTemporary = false }: Partial<S3Failure> = {}) {
    super(why);
    this.hint = hint;
    this.code = code;
    this.status = status;
    this.isTemporary = isTemporary;
  }
}

/** Whether other credentials might help. The reply to a HEAD request has no code, and an expired token has the status 400. */
export const isDenial = (failure: unknown): boolean =>
  failure instanceof S3Failure &&
  !failure.isTemporary &&
  ([400, 401, 403].includes(failure.status ?? 0) || failure.code === 'CredentialsProviderError');

export function failureOf(error: unknown): S3Failure {
  if (error instanceof S3Failure) {
    return error;
  }
  const sdkError = error as SdkError;
  const { name, code = '', $metadata } = sdkError;
  const status = $metadata?.httpStatusCode;
  const isTemporary =
    TEMPORARY.has(name) ||
    NETWORK_CODE.test(code) ||
    $metadata?.clockSkewCorrected === true ||
    // A failure with status 200 had an error or a truncated reply in its body.
    (status !== undefined && ([200, 408, 429].includes(status) || (status >= 500 && status !== 501)));
  return new S3Failure(...explain(sdkError, status), { code: name, status, isTemporary });
}

export const timedOut = (): S3Failure =>
  new S3Failure('the server did not answer in time', 'check the network and the server', { isTemporary: true });

function explain({ name, code, message }: SdkError, status: number | undefined): [why: string, hint: string] {
  if (name === 'CredentialsProviderError') {
    return ['no credentials for S3 were found', CREDENTIALS_HINT];
  }
  if (name === 'ExpiredToken' || name === 'TokenRefreshRequired') {
    return [
      `the session token of the credentials has expired (${name})`,
      'renew the credentials file, which is read again, or restart with a new AWS_SESSION_TOKEN and its keys',
    ];
  }
  if (WRONG_CREDENTIALS.has(name)) {
    return [`the server rejected the credentials (${name})`, CREDENTIALS_HINT];
  }
  if (name === 'NoSuchBucket') {
    return ['the bucket does not exist', 'create the bucket, or check its name and the option endpoint'];
  }
  if (WRONG_REGION.has(name) || status === 301) {
    return ['the bucket is in another region', "give the bucket's region with the option region"];
  }
  if (message === 'Region is missing') {
    return [
      'no region is set',
      "give the bucket's region with the option region, or another provider's address with the option endpoint",
    ];
  }
  if (name === 'RequestTimeTooSkewed') {
    return ["this machine's clock differs too much from the server's", 'synchronize the clock'];
  }
  if (status === 401 || status === 403) {
    return [
      `access was denied (${name})`,
      'check the credentials; reading needs s3:ListBucket and s3:GetObject, and writing also s3:PutObject, s3:DeleteObject and s3:AbortMultipartUpload',
    ];
  }
  return status === undefined || NETWORK_CODE.test(code ?? '')
    ? [
        `the connection failed: ${message === '' ? code : message}`,
        'check the option endpoint, the network and the server',
      ]
    : [
        `the server answered with status ${status} (${name})`,
        'check the option endpoint and the log of the server, then try again',
      ];
}
