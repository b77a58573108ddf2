/** Keeps passwords and keys out of messages. */

/** Hides everything between the scheme and the last `@`, because a password may contain any character. */
export const withoutCredentials = (address: string): string => address.replace(/^([a-z]+:\/\/)?.*@/is, '$1***@');

/** Whether a TLS option holds the content of a PEM file instead of its path. */
export const isPemText = (source: string): boolean => source.includes('-----BEGIN ');

/** Returns a setting as it may be shown. The text of a certificate is hidden too, because it may be bundled with its key. */
export const withoutPemText = <T>(value: T): T | string =>
  typeof value === 'string' && isPemText(value) ? '(PEM text)' : value;

/** Hides the private keys in a message that quotes an argument. */
export const withoutKeys = (text: string): string =>
  text.replaceAll(/-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(-----END [A-Z ]*-----|$)|AGE-SECRET-KEY-[\w-]+/gs, '***');

/** Hides the passwords of URLs in a message, and the queries of S3 URLs. Other tools take credentials there, so users try that too. */
export const withoutUrlCredentials = (text: string): string =>
  text.replaceAll(/(:\/+)[^\s/:]+:(?!\d+[/,])\S*@/gi, '$1***@').replaceAll(/(s3a?:[^\s?]*\?)\S+/gi, '$1***');

/** Names an unreadable file that should hold a secret. The secret itself may have been given, so only an obvious path is quoted. */
export function secretPathText(path: string): string {
  const hasExtension = /\.(pem|key|crt|txt)$/.test(path);
  const hasDirectory = /^(\.{0,2}\/|[a-z]:\\)/i.test(path) && !/[a-z\d+/]{60}|\n/i.test(path);
  return hasExtension || hasDirectory ? path : '*** (hidden, because it may be the secret itself)';
}
