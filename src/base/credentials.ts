/** Keeps the user and password of an address out of messages. */

/** Hides everything between the scheme and the last `@`, because a password may contain any character. */
export const withoutCredentials = (address: string): string => address.replace(/^([a-z]+:\/\/)?.*@/is, '$1***@');
