/** Shows an invalid argument in a message, so that `'5000'`, `5000n` and `[5000]` do not look like the number 5000. */
export function argumentText(value: unknown): string {
  if (typeof value === 'string') {
    return `the string ${JSON.stringify(value)}`;
  }
  if (typeof value === 'bigint') {
    return `the bigint ${value}n`;
  }
  if (typeof value === 'function') {
    return 'a function';
  }
  if (typeof value === 'object' && value !== null) {
    return Array.isArray(value) ? 'an array' : value instanceof Promise ? 'a promise' : 'an object';
  }
  return String(value);
}
