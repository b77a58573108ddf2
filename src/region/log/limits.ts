/** The limits of keys and TTLs, for the services and the log's gate. The texts are TiKV's, because its clients match them. */

export const keyProblem = (key: Uint8Array, keySizeMaxBytes: number): string | undefined =>
  key.length > keySizeMaxBytes ? `max key size exceeded, size: ${key.length}, limit: ${keySizeMaxBytes}` : undefined;

export const ttlProblem = (hasTtl: boolean, enableTtl: boolean): string | undefined =>
  hasTtl && !enableTtl ? 'ttl is not enabled, but get put request with ttl' : undefined;
